package ring

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/buraksezer/consistent"
	"github.com/cespare/xxhash/v2"
)

// The parameters of the algorithm. Replicas with different parameters would disagree about the owners
// during a deploy, so a test fails if the table changes.
const (
	// pointsPerMember is the number of points that each member has on the hash circle. With 20 points,
	// a join moves about the smallest possible number of partitions for up to 50 members, and 1.3 times
	// that for 100. More points would make Build much slower.
	pointsPerMember = 20

	// maxLoad bounds the partitions of one member, as a multiple of the mean. With a tighter bound, a
	// join would move more partitions between the other members.
	maxLoad = 1.25
)

// hasher places members and partitions on the circle. The hash needs no secret key, because clients can
// choose neither the names of members nor the numbers of partitions.
type hasher struct{}

func (hasher) Sum64(b []byte) uint64 { return xxhash.Sum64(b) }

// pointKey returns the bytes that are hashed to position a member's nth point. It equals the default of
// package consistent. It is spelled out because a user may upgrade that package, and replicas with
// different defaults would disagree about the owners.
func pointKey(name string, n int) []byte { return []byte(strconv.Itoa(n) + ":" + name) }

// A Builder builds successive tables. It reuses the hash circle of package consistent, because building
// a new circle takes time quadratic in the number of members. The zero Builder is ready for use. It
// isn't safe for concurrent use.
type Builder struct {
	circle *consistent.Consistent // nil before the first Build
	placed []string               // the members currently on the circle
}

// assign returns the index of the owner of each partition. The members are sorted.
//
// Package consistent panics if no member has room for a partition. That can't happen as long as all
// members together have room for all partitions. Still, assign turns a panic into an error, because it
// would end the user's process.
func (b *Builder) assign(members []string, load float64) (owners [Partitions]uint16, err error) {
	defer func() {
		if r := recover(); r != nil {
			*b = Builder{}
			err = fmt.Errorf("%w: placing %d: %v", ErrMembers, len(members), r)
		}
	}()
	b.updateCircle(members, load)
	for p := range owners {
		owner, _ := b.circle.GetPartitionOwner(p).(member)
		i, found := slices.BinarySearch(members, string(owner))
		if !found {
			return owners, fmt.Errorf("%w: partition %d has no owner", ErrMembers, p)
		}
		owners[p] = uint16(i)
	}
	return owners, nil
}

// updateCircle adds and removes members until the circle holds exactly the given ones.
func (b *Builder) updateCircle(members []string, load float64) {
	joined, left := without(members, b.placed), without(b.placed, members)
	b.placed = members
	// Each Add and Remove reassigns all partitions, so rebuild the circle if many members changed.
	if isNewCheaper := len(joined)+len(left) > len(members)/3; isNewCheaper {
		b.circle = newCircle(members, load)
		return
	}
	for _, m := range left {
		b.circle.Remove(m)
	}
	for _, m := range joined {
		b.circle.Add(member(m))
	}
}

func newCircle(members []string, load float64) *consistent.Consistent {
	placed := make([]consistent.Member, len(members))
	for i, m := range members {
		placed[i] = member(m)
	}
	return consistent.New(placed, consistent.Config{
		Hasher:            hasher{},
		PartitionCount:    Partitions,
		ReplicationFactor: pointsPerMember,
		ReplicaKey:        pointKey,
		Load:              load,
	})
}

// hash returns the hash of parameters, names and owners. The length precedes each name, so
// different lists of names have different bytes.
func hash(members []string, owners *[Partitions]uint16) uint64 {
	le := binary.LittleEndian
	var b []byte
	b = le.AppendUint64(b, Partitions)
	b = le.AppendUint64(b, pointsPerMember)
	b = le.AppendUint64(b, math.Float64bits(maxLoad))
	b = le.AppendUint64(b, uint64(len(members)))
	for _, m := range members {
		b = le.AppendUint64(b, uint64(len(m)))
		b = append(b, m...)
	}
	for _, i := range owners {
		b = le.AppendUint16(b, i)
	}
	return xxhash.Sum64(b)
}
