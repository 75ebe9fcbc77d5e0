// Package replica has the two types that all parts of a cluster share: the [Incarnation] of a
// replica, and its [View] of the cluster. It has no clock, no lock and no I/O.
package replica

import (
	"math"
	"math/rand/v2"
)

// Incarnation is one run of a replica. 0 is no replica.
type Incarnation uint64

// NewIncarnation returns a random Incarnation.
func NewIncarnation() Incarnation { return Incarnation(1 + rand.Uint64N(math.MaxUint64)) }

// View is one replica's picture of the cluster: who is a member, and which partitions the ring
// assigns to whom. A View is shared between goroutines, so it never changes once it is in use.
type View struct {
	Self    Incarnation
	Members []Incarnation // all living replicas, also Self and leaving replicas
	Leaving bool          // Self is leaving and accepts no transfer
	Hash    uint64        // equal for equal sets of Members

	// Assigned has the owner that the ring assigns to each partition, or 0 if all replicas leave.
	Assigned []Incarnation
	// Standby returns the next owner of a partition if the assigned owner fails, or 0. The first
	// call for each assigned owner may take 10 ms. Standby is safe for concurrent use.
	Standby func(partition int) Incarnation
	// Departed reports whether a replica was a member in an earlier view only. Messages from
	// departed replicas are ignored. nil means that no replica has departed.
	Departed func(Incarnation) bool
}

// HasDeparted reports whether a replica was a member in an earlier view only.
func (v *View) HasDeparted(i Incarnation) bool { return v.Departed != nil && v.Departed(i) }
