package ownership

import (
	"github.com/shoal-dev/shoal/cluster/internal/partition"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/ring"
)

// Metrics holds the values for cluster.Metrics and cluster.OwnershipStatus, which explain them.
type Metrics struct {
	partition.Summary
	partition.Counts
	Owned, Sending, Uncertain     int
	Lost, Suspensions, Unreadable int64
	Forgiven, IgnoredRefunds      int64
}

// Metrics returns the current metrics.
func (o *Ownership) Metrics() Metrics {
	o.mu.Lock()
	defer o.mu.Unlock()
	s, c := o.table.Summary(o.Now()), o.table.Counts()
	dropped := o.charges.droppedSoFar()
	return Metrics{
		Summary: s, Counts: c,
		Owned: s.Roles[partition.Owner], Sending: s.Roles[partition.Sending], Uncertain: s.Roles[partition.Uncertain],
		Lost: o.losses.count, Suspensions: o.suspensions, Unreadable: o.losses.unreadable,
		Forgiven: c.Dropped.Admitted + dropped.Admitted, IgnoredRefunds: o.ignoredRefunds + c.Dropped.Refunded + dropped.Refunded,
	}
}

// Partition is one partition as this replica sees it.
type Partition struct {
	State    string              // "owned", "sending", "uncertain", "copy" or "none"
	Owner    replica.Incarnation // the last known owner
	Assigned replica.Incarnation // the owner that the ring names
}

// Partitions returns all partitions, in the order of their numbers.
func (o *Ownership) Partitions() []Partition {
	all := make([]Partition, ring.Partitions)
	o.mu.Lock()
	for i := range all {
		all[i] = Partition{State: o.stateName(i), Owner: o.Owner(i)}
	}
	o.mu.Unlock()
	if v := o.View(); v != nil {
		for i := range all {
			all[i].Assigned = v.Assigned[i]
		}
	}
	return all
}

// stateName returns the value of Partition.State for partition i. o.mu is held.
func (o *Ownership) stateName(i int) string {
	switch role := o.table.Status(i).Role; {
	case role == partition.Owner:
		return "owned"
	case role == partition.Sending, role == partition.Uncertain:
		return role.String()
	case o.HasCopy(i):
		return "copy"
	}
	return "none"
}
