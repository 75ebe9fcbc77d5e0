package membership

import (
	"cmp"
	"encoding/binary"
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/ring"
	"github.com/shoal-dev/shoal/transport"
)

// Member is an incarnation of a replica. Each View has new Members, so compare members by ID.
type Member struct {
	Name    string // stable over restarts
	ID      handoff.Incarnation
	Address string          // host:port
	Leaving bool            // the member hands its partitions over and takes no more
	Peer    *transport.Peer // nil for the local replica

	generation uint64 // orders the incarnations of one name
	version    uint8  // the latest version of the protocol that the member knows
	// reported identifies the member's view, as far as the member has told; nil before.
	reported atomic.Pointer[hashes]
}

// Reachable reports whether the member answers. The local replica is always reachable, and a nil
// Member is never reachable.
func (m *Member) Reachable() bool { return m != nil && (m.Peer == nil || m.Peer.Alive()) }

// newerThan orders incarnations of one name. Equal generations are unlikely; then the id
// decides.
func (m *Member) newerThan(other *Member) bool {
	return cmp.Or(cmp.Compare(m.generation, other.generation), cmp.Compare(m.ID, other.ID)) > 0
}

// sameAs reports whether the news of the member is unchanged.
func (m *Member) sameAs(other *Member) bool {
	return m.ID == other.ID && m.Name == other.Name && m.Address == other.Address && m.Leaving == other.Leaving && m.generation == other.generation
}

func (m *Member) address() netip.AddrPort { return netip.MustParseAddrPort(m.Address) }

// View is the local replica's picture of the cluster. A View never changes.
type View struct {
	// Members are sorted by name, and include the local replica until a newer incarnation has
	// the same name.
	Members []*Member
	// Table assigns the partitions to the members that don't leave, at most ring.MaxMembers.
	Table *ring.Table
	// Hash is equal for equal sets of incarnations, and otherwise different.
	Hash uint64

	assigned  []*Member // the members of Table, in the same order
	byID      map[handoff.Incarnation]*Member
	connected map[handoff.Incarnation]*Member // with an open Peer, also if gossip has given the member up
	made      int64                           // on the clock Config.Now
}

// newView makes a view of all living incarnations. Of several incarnations with the same name only
// the newest is a member. Gossip will soon report the end of the older incarnations.
func newView(alive []*Member) (*View, error) {
	newest := map[string]*Member{}
	for _, m := range alive {
		if known := newest[m.Name]; known == nil || m.newerThan(known) {
			newest[m.Name] = m
		}
	}
	v := &View{byID: map[handoff.Incarnation]*Member{}}
	for _, name := range slices.Sorted(maps.Keys(newest)) {
		m := newest[name]
		v.Members = append(v.Members, m)
		v.byID[m.ID] = m
		if !m.Leaving {
			v.assigned = append(v.assigned, m)
		}
	}
	ids, _ := binary.Append(nil, binary.BigEndian, slices.Sorted(maps.Keys(v.byID))) // never fails for numbers
	v.Hash = xxhash.Sum64(ids)
	if len(v.assigned) == 0 { // all members are leaving, so nobody can take over
		v.assigned = v.Members
	}
	v.assigned = v.assigned[:min(len(v.assigned), ring.MaxMembers)]
	names := make([]string, len(v.assigned))
	for i, m := range v.assigned {
		names[i] = m.Name
	}
	var err error
	v.Table, err = ring.New(names)
	return v, err
}

// WithoutSelf returns the view without the local replica: the cluster before the join. WithoutSelf fails if the
// local replica is the only member.
func (v *View) WithoutSelf() (*View, error) {
	return newView(slices.DeleteFunc(slices.Clone(v.Members), func(m *Member) bool { return m.Peer == nil }))
}

// Assigned returns the member to which the ring assigns the partition.
func (v *View) Assigned(partition int) *Member { return v.assigned[v.Table.OwnerIndex(partition)] }

// Standby returns the assigned owner of the partition in a cluster without Assigned(partition),
// or nil. The first call for each assigned owner takes long: about 1 ms in a cluster of 10, and
// 10 ms in a cluster of 100.
func (v *View) Standby(partition int) *Member {
	i, found := slices.BinarySearchFunc(v.assigned, v.Table.Standby(partition), func(m *Member, name string) int {
		return cmp.Compare(m.Name, name)
	})
	if !found {
		return nil
	}
	return v.assigned[i]
}

// ByID returns the member with the id, or nil. A member that gossip has given up is found as
// long as its Peer is alive, because gossip may be wrong.
func (v *View) ByID(id handoff.Incarnation) *Member {
	if m := v.byID[id]; m != nil {
		return m
	}
	if m := v.connected[id]; m.Reachable() {
		return m
	}
	return nil
}

// Partitions returns how many partitions are assigned to the member.
func (v *View) Partitions(m *Member) int {
	i := slices.IndexFunc(v.assigned, func(a *Member) bool { return a.ID == m.ID })
	if i < 0 {
		return 0
	}
	return v.Table.Owned(i)
}

// Tried reports whether the local replica has tried to connect to every member.
func (v *View) Tried() bool {
	return !slices.ContainsFunc(v.Members, func(m *Member) bool { return m.Peer != nil && !m.Peer.Tried() })
}

func (v *View) sameAs(last *View) bool {
	return last != nil && slices.EqualFunc(v.Members, last.Members, (*Member).sameAs)
}
