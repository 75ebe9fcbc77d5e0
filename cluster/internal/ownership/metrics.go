package ownership

import (
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
)

// Metrics has the fields of cluster.OwnershipMetrics, which explains them.
type Metrics struct {
	Owned, Sending, Uncertain                int
	WithoutStandby                           int
	Sent, Received, Rejected, Forced, Merged int64
	Declined, Lost, Suspensions              int64
	Unreadable                               int64
	TooFew                                   bool
	// CopyLag may be up to copyInterval too long. If a partition has no standby with a whole copy, the time
	// counts from the loss of the last standby. 0 means that no copy is due.
	CopyLag                 time.Duration
	CopiedBytes, CopyErrors int64
	Unreported, Reported    int64
}

// Metrics returns the present numbers.
func (o *Ownership) Metrics() Metrics {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.noteAdmissions()
	m := o.metrics
	m.TooFew = o.TooFew()
	now := o.Now()
	lagsSince := func(since clock.Instant) {
		if since != 0 && len(o.members.Members) > 1 {
			m.CopyLag = max(m.CopyLag, now.Sub(since))
		}
	}
	for i := range o.partitions {
		if o.noted > 0 {
			m.Unreported += o.partitions[i].notes.Unreported()
		}
		switch o.partitions[i].handoff.State() {
		case handoff.Owned:
			m.Owned++
			if !o.partitions[i].standby.hasCopyIn(o.members) {
				m.WithoutStandby++
			}
			lagsSince(o.partitions[i].standby.since)
		case handoff.Sending:
			m.Sending++
		case handoff.Uncertain:
			m.Uncertain++
		}
	}
	for _, box := range o.outboxes {
		lagsSince(box.since)
		lagsSince(box.sent)
	}
	return m
}

// Partition is one partition as this replica sees it.
type Partition struct {
	State    string              // "owned", "sending", "uncertain", "copy" or "none"
	Owner    replica.Incarnation // the last known owner
	Assigned replica.Incarnation // the owner that the ring names
	Standby  replica.Incarnation // the standby of the assigned owner
}

// Partitions returns all partitions, in the order of their numbers.
func (o *Ownership) Partitions() []Partition {
	all := make([]Partition, len(o.partitions))
	o.mu.Lock()
	for i := range all {
		p := &o.partitions[i]
		all[i] = Partition{State: p.handoff.State().String(), Owner: o.Owner(i)}
		if p.canDecideByCopy() {
			all[i].State = "copy"
		}
	}
	o.mu.Unlock()
	if v := o.view.Load(); v != nil {
		for i := range all { // without the lock, because Standby takes long
			all[i].Assigned, all[i].Standby = v.Assigned[i], v.Standby(i)
		}
	}
	return all
}
