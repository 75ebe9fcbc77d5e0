package dashboard

import (
	"slices"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/ring"
)

// observation is the state of the network and of the running replicas at one time.
type observation struct {
	replicas []replicaState
	sides    map[string]int // see Cluster.Sides
}

// replicaState is the state of one replica.
type replicaState struct {
	Replica
	metrics cluster.Metrics
	status  cluster.Status
}

func observe(c Cluster) observation {
	o := observation{sides: c.Sides()}
	for _, r := range c.Replicas() {
		o.replicas = append(o.replicas, replicaState{r, r.Node.Metrics(), r.Node.Status()})
	}
	return o
}

func (o observation) plainReplicas() (replicas []Replica) {
	for _, r := range o.replicas {
		replicas = append(replicas, r.Replica)
	}
	return replicas
}

// has reports whether r, a replica of an earlier observation, still runs in o.
func (o observation) has(r replicaState) bool {
	return slices.ContainsFunc(o.replicas, func(other replicaState) bool { return other.Node == r.Node })
}

func (o observation) isSplit() bool { return o.sides != nil }

// sidesDecideAlone reports whether each side of a split has an owner for every partition.
func (o observation) sidesDecideAlone() bool {
	return o.side(0).hasConverged() && o.side(1).hasConverged()
}

// emptySide returns the name of a side of the split that has no replica, or "".
func (o observation) emptySide() string {
	for side := range 2 {
		if o.isSplit() && len(o.side(side)) == 0 {
			return sideName(side)
		}
	}
	return ""
}

func sideName(side int) string { return "AB"[side : side+1] }

// frozenReplica returns the name of a frozen replica, or "".
func (o observation) frozenReplica() string {
	if i := slices.IndexFunc(o.replicas, func(r replicaState) bool { return r.Frozen }); i >= 0 {
		return o.replicas[i].status.Name
	}
	return ""
}

// unity says whether the replicas form one cluster, and whether that cluster is still changing.
type unity string

const (
	split    unity = "split"    // the network is split
	apart    unity = "apart"    // the network is whole, but some replicas haven't found each other
	merging  unity = "merging"  // the replicas were split or apart, and haven't settled; see journal.unity
	changing unity = "changing" // one cluster, whose members or partitions are changing
	settled  unity = "settled"  // one cluster, with each partition in its place
)

func (o observation) unity() unity {
	all := group(o.replicas)
	switch {
	case o.isSplit():
		return split
	case all.hasStrangers():
		return apart
	case !all.hasConverged():
		return changing
	}
	return settled
}

// unityOfRunning is like unity, but ignores a split that has no replica on one side, because such a
// split separates nobody.
func (o observation) unityOfRunning() unity {
	if o.emptySide() != "" {
		o.sides = nil
	}
	return o.unity()
}

// group is a set of replicas that the network connects: all replicas, or one side of a split.
type group []replicaState

// side returns the replicas on a side of the split. Without a split, all are on side 0.
func (o observation) side(side int) group {
	return slices.DeleteFunc(slices.Clone(o.replicas), func(r replicaState) bool { return o.sides[r.status.Name] != side })
}

// sideOf returns the running replicas on the same side of the split as r. r itself may have ended.
func (o observation) sideOf(r replicaState) group { return o.side(o.sides[r.status.Name]) }

// hasConverged reports whether the replicas list each other and nobody else as members, and every
// partition has moved to its assigned owner.
func (g group) hasConverged() bool {
	owned := 0
	for _, r := range g {
		listsGroup := len(r.status.Members) == len(g) && !slices.ContainsFunc(g, r.isUnawareOf)
		hasItsShare := r.status.Ownership.Owned == r.assignedPartitions()
		if r.Leaving || !listsGroup || !hasItsShare || r.status.TableHash != g[0].status.TableHash {
			return false
		}
		owned += r.status.Ownership.Owned
	}
	return owned == ring.Partitions
}

// hasStrangers reports whether two replicas are ready, although neither knows the other.
func (g group) hasStrangers() bool {
	for _, a := range g {
		for _, b := range g {
			if a.metrics.Ready && b.metrics.Ready && a.isUnawareOf(b) && b.isUnawareOf(a) {
				return true
			}
		}
	}
	return false
}

func (g group) names() (names []string) {
	for _, r := range g {
		names = append(names, r.status.Name)
	}
	return names
}

// isUnawareOf reports whether other is missing from r's members. It compares the address too, because r
// may still list a crashed replica that had the same name as other.
func (r replicaState) isUnawareOf(other replicaState) bool {
	return !slices.ContainsFunc(r.status.Members, func(m cluster.Member) bool {
		return m.Name == other.status.Name && m.Address == other.status.Address
	})
}

// assignedPartitions returns the number of partitions that the replica should own.
func (r replicaState) assignedPartitions() int {
	for _, m := range r.status.Members {
		if m.Self {
			return m.Partitions
		}
	}
	return 0
}

// hasTakeoverSince reports whether a replica has taken partitions over from a silent owner since
// the last observation.
func (o observation) hasTakeoverSince(last observation) bool {
	return o.hasGrownSince(last, func(r replicaState) int64 { return r.status.Ownership.Forced })
}

// hasLostCopiesSince reports whether counts may have lost their last copy since the last observation.
// That is the case if a replica's Metrics.LostPartitions has grown, or if the last replica on a side of
// the split has ended.
func (o observation) hasLostCopiesSince(last observation) bool {
	for side := range 2 {
		if o.isSplit() && len(last.side(side)) > 0 && len(o.side(side)) == 0 {
			return true
		}
	}
	return o.hasGrownSince(last, func(r replicaState) int64 { return r.metrics.LostPartitions })
}

// hasGrownSince reports whether a counter of any replica is higher than in the last observation.
func (o observation) hasGrownSince(last observation, counter func(replicaState) int64) bool {
	before := map[*cluster.Node]int64{}
	for _, r := range last.replicas {
		before[r.Node] = counter(r)
	}
	return slices.ContainsFunc(o.replicas, func(r replicaState) bool { return counter(r) > before[r.Node] })
}

// localDecisionShare returns the fraction of a rule's decisions that were made without asking another
// replica. It ignores stopped and killed replicas.
func (o observation) localDecisionShare(rule string) float64 {
	var all, alone int64
	for _, r := range o.replicas {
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
