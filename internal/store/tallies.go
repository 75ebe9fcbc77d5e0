package store

import (
	"slices"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
)

// TalliesTTL is how long the store keeps Tallies.
const TalliesTTL = 24 * time.Hour

// Tallies are copies of a partition from which a merge computes what each side of a network split has
// charged. Base has the buckets from which this side's new charges are measured. Branch has the charges
// that the side made before that, since it took the partition over. Trunk has its usage from before it
// merged a snapshot of the other side. See lineage.go in package partition.
type Tallies struct {
	Base, Branch, Trunk []byte
	Made                clock.Instant
}

// IsEmpty reports whether the Tallies have no buckets.
func (t Tallies) IsEmpty() bool { return len(t.Base)+len(t.Branch)+len(t.Trunk) == 0 }

// KeepTallies keeps the Tallies of a partition for TalliesTTL after they were made, or until buckets need
// their memory. They replace the partition's earlier Tallies. If t is empty, KeepTallies only removes
// those.
func (s *Store) KeepTallies(partition int, t Tallies) {
	if t.IsEmpty() {
		s.tallies.drop(partition)
		return
	}
	t.Base, t.Branch, t.Trunk = slices.Clone(t.Base), slices.Clone(t.Branch), slices.Clone(t.Trunk)
	s.tallies.put(partition, spare[Tallies]{t, cap(t.Base) + cap(t.Branch) + cap(t.Trunk), t.Made.Add(TalliesTTL)})
	s.evictSpares()
	signal(s.sweepNeeded)
}

// Tallies returns the Tallies that were passed to KeepTallies, unless they expired or were dropped.
// The caller must not change them.
func (s *Store) Tallies(partition int, now clock.Instant) (_ Tallies, ok bool) {
	return s.tallies.get(partition, now)
}
