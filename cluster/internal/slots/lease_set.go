package slots

import (
	"container/heap"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/ring"
)

// leaseID identifies a lease among those of all keys.
type leaseID struct {
	Digest store.Digest
	Number uint64
}

// lease is the state of a lease. In a message, Expire is relative to when it was sent.
type lease struct {
	leaseID
	Expire clock.Instant // when the lease lapses, or is forgotten if it has ended
	Ended  bool
	// ByReset says that a reset has ended the lease, and not its holder. A renewal then revives it.
	ByReset bool
	// Revivals counts the renewals that have undone a reset. Without it, a delayed copy from before
	// the reset would look like such a renewal, and revive the lease.
	Revivals uint32
}

// isReleased reports whether the lease has ended for good.
func (l lease) isReleased() bool { return l.Ended && !l.ByReset }

// supersedes reports whether l replaces another state of the same lease. A release beats every
// other state. Next, the state with more Revivals wins, then a reset, and last the later expiry.
// The winner doesn't depend on which state arrives first, so messages may arrive twice and in any
// order.
func (l lease) supersedes(other lease) bool {
	switch {
	case other.isReleased():
		return false
	case l.isReleased():
		return true
	case l.Revivals != other.Revivals:
		return l.Revivals > other.Revivals
	case other.Ended:
		return false
	}
	return l.Ended || l.Expire > other.Expire
}

// leaseSet holds leases, and counts those that run under each key. No operation on a single lease
// scans the other leases of its key. The zero value is empty.
type leaseSet struct {
	partitions     [ring.Partitions]*leasesOfPartition // nil if empty, which frees the maps
	byExpiry       leaseHeap
	running, ended leaseCount
}

type leasesOfPartition struct {
	byID    map[leaseID]*storedLease
	running map[store.Digest]int64
}

type storedLease struct {
	lease
	heapIndex int
}

func (s *leaseSet) find(id leaseID) *storedLease {
	if p := s.partitions[id.Digest.Partition()]; p != nil {
		return p.byID[id]
	}
	return nil
}

// runningOf returns the number of a key's leases that haven't ended.
func (s *leaseSet) runningOf(d store.Digest) int64 {
	if p := s.partitions[d.Partition()]; p != nil {
		return p.running[d]
	}
	return 0
}

// runningLeases returns a key's leases that haven't ended. Unlike the other operations, it searches
// the whole partition.
func (s *leaseSet) runningLeases(d store.Digest) (running []lease) {
	for _, stored := range s.inPartition(d.Partition()) {
		if stored.Digest == d && !stored.Ended {
			running = append(running, stored.lease)
		}
	}
	return running
}

// inPartition returns the leases of a partition. The caller may remove them while it iterates.
func (s *leaseSet) inPartition(partition int) map[leaseID]*storedLease {
	if p := s.partitions[partition]; p != nil {
		return p.byID
	}
	return nil
}

// firstToExpire returns the lease that expires first, or nil.
func (s *leaseSet) firstToExpire() *storedLease {
	if len(s.byExpiry) == 0 {
		return nil
	}
	return s.byExpiry[0]
}

// add adds a lease that isn't in the set.
func (s *leaseSet) add(l lease) {
	partition := l.Digest.Partition()
	if s.partitions[partition] == nil {
		s.partitions[partition] = &leasesOfPartition{map[leaseID]*storedLease{}, map[store.Digest]int64{}}
	}
	stored := &storedLease{lease: l}
	s.partitions[partition].byID[l.leaseID] = stored
	heap.Push(&s.byExpiry, stored)
	s.count(l, 1)
}

// update replaces the state of a lease.
func (s *leaseSet) update(stored *storedLease, l lease) {
	s.count(stored.lease, -1)
	stored.lease = l
	s.count(l, 1)
	heap.Fix(&s.byExpiry, stored.heapIndex)
}

func (s *leaseSet) remove(stored *storedLease) {
	s.count(stored.lease, -1)
	heap.Remove(&s.byExpiry, stored.heapIndex)
	partition := stored.Digest.Partition()
	delete(s.partitions[partition].byID, stored.leaseID)
	if len(s.partitions[partition].byID) == 0 {
		s.partitions[partition] = nil
	}
}

// count adds delta to the counters that include l.
func (s *leaseSet) count(l lease, delta int) {
	if l.Ended {
		s.ended.add(l, delta)
		return
	}
	s.running.add(l, delta)
	running := s.partitions[l.Digest.Partition()].running
	running[l.Digest] += int64(delta)
	if running[l.Digest] == 0 {
		delete(running, l.Digest)
	}
}

// leaseHeap implements heap.Interface. The lease that expires first is on top.
type leaseHeap []*storedLease

func (h leaseHeap) Len() int           { return len(h) }
func (h leaseHeap) Less(i, j int) bool { return h[i].Expire < h[j].Expire }

func (h leaseHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex, h[j].heapIndex = i, j
}

func (h *leaseHeap) Push(x any) {
	stored := x.(*storedLease)
	stored.heapIndex = len(*h)
	*h = append(*h, stored)
}

func (h *leaseHeap) Pop() any {
	last := len(*h) - 1
	stored := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return stored
}
