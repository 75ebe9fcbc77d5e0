package dashboard

import (
	"slices"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/ring"
)

// observation is the state of all replicas at one time.
type observation []replicaState

// replicaState is the state of one replica.
type replicaState struct {
	Replica
	metrics            cluster.Metrics
	status             cluster.Status
	assignedPartitions int // number of partitions that the replica should own
}

func observe(replicas []Replica) (o observation) {
	for _, r := range replicas {
		one := replicaState{Replica: r, metrics: r.Node.Metrics(), status: r.Node.Status()}
		for _, m := range one.status.Members {
			if m.Self {
				one.assignedPartitions = m.Partitions
			}
		}
		o = append(o, one)
	}
	return o
}

// hasConverged reports whether on each side of a split all replicas know each other, and every
// partition has moved to its assigned owner.
func (o observation) hasConverged() bool {
	type side struct {
		size, owned int
		table       uint64
	}
	sides := map[int]side{}
	for _, r := range o {
		s := sides[r.Side]
		sides[r.Side] = side{s.size + 1, s.owned + r.status.Ownership.Owned, r.status.TableHash}
	}
	for _, r := range o {
		s := sides[r.Side]
		if r.Leaving || r.status.Ownership.Owned != r.assignedPartitions || r.metrics.Members != s.size || r.status.TableHash != s.table || s.owned != ring.Partitions {
			return false
		}
	}
	return true
}

// isOneCluster reports whether all replicas are one cluster and settled.
func (o observation) isOneCluster() bool { return !o.isSplit() && o.hasConverged() }

// isSplit reports whether the network is split.
func (o observation) isSplit() bool {
	return slices.ContainsFunc(o, func(r replicaState) bool { return r.Side > 0 })
}

// hasReplica reports whether a replica with the name exists.
func (o observation) hasReplica(name string) bool {
	return slices.ContainsFunc(o, func(r replicaState) bool { return r.status.Name == name })
}

// listsAsMember reports whether any other replica lists the named replica as a member.
func (o observation) listsAsMember(name string) bool {
	return slices.ContainsFunc(o, func(r replicaState) bool {
		return slices.ContainsFunc(r.status.Members, func(m cluster.Member) bool { return m.Name == name && !m.Self })
	})
}

// hasTakeoverSince reports whether a replica has taken partitions over from a silent owner since
// the last observation.
func (o observation) hasTakeoverSince(last observation) bool {
	before := map[*cluster.Node]int64{}
	for _, r := range last {
		before[r.Node] = r.status.Ownership.Forced
	}
	return slices.ContainsFunc(o, func(r replicaState) bool { return r.status.Ownership.Forced > before[r.Node] })
}

// localDecisionShare returns the fraction of a rule's decisions that were made without asking another
// replica. It ignores stopped and killed replicas.
func (o observation) localDecisionShare(rule string) float64 {
	var all, alone int64
	for _, r := range o {
		for _, d := range r.metrics.Decisions {
			if d.Rule != rule {
				continue
			}
			all += d.Count
			switch d.Path {
			case bucket.PathLocal, bucket.PathCached, bucket.PathSlack:
				alone += d.Count
			}
		}
	}
	return float64(alone) / float64(max(all, 1))
}
