// Package replica defines the two types that all parts of a cluster share: the [Incarnation] of a
// replica, and its [View] of the cluster. It has no clock, no lock and no I/O.
package replica

import (
	"math"
	"math/rand/v2"
	"slices"
)

// Incarnation identifies one run of a replica; a restart gets a new one. 0 means no replica.
type Incarnation uint64

// NewIncarnation returns a random Incarnation.
func NewIncarnation() Incarnation { return Incarnation(1 + rand.Uint64N(math.MaxUint64)) }

// View is one replica's picture of the cluster: who is a member, and which partitions the ring
// assigns to whom. A View is shared between goroutines, so it never changes once it is in use.
type View struct {
	Self    Incarnation
	Members []Incarnation          // live replicas without AskOnly, including Self and leaving ones
	Staying []Incarnation          // the Members that aren't leaving
	AskOnly []Incarnation          // live replicas that hold no buckets (Config.AskOnly); may include Self
	Leaving bool                   // Self is leaving and accepts no transfer
	Hash    uint64                 // equal for equal sets of Members
	Zones   map[Incarnation]string // zone of each member that has one

	// Assigned holds the owner that the ring assigns to each partition, or 0 if all members are
	// leaving.
	Assigned []Incarnation
	// Standby returns the next owner of a partition if the assigned owner fails, or 0.
	// Standby is safe for concurrent use.
	Standby func(partition int) Incarnation
	// Departed is the set of former members. Their messages are ignored.
	Departed map[Incarnation]bool
}

// HasDeparted reports whether a replica was once a member, but no longer is.
func (v *View) HasDeparted(i Incarnation) bool { return v.Departed[i] }

// InSameZone reports whether a member may fail together with Self.
func (v *View) InSameZone(m Incarnation) bool {
	zone := v.Zones[v.Self]
	return zone != "" && v.Zones[m] == zone
}

// SamePlacement reports whether two views have the same members and assignments, ignoring AskOnly
// replicas.
func (v *View) SamePlacement(w *View) bool {
	sameMembers := slices.Equal(v.Members, w.Members) && slices.Equal(v.Staying, w.Staying)
	return sameMembers && v.Leaving == w.Leaving && slices.Equal(v.Assigned, w.Assigned)
}
