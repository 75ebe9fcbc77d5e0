package store

import (
	"sync"
	"sync/atomic"

	"github.com/shoal-dev/shoal/internal/clock"
)

// spares holds encoded copies that are useful only after a fault: retired copies and Tallies. No
// request sees them, and they take only memory that no bucket needs.
type spares[T any] struct {
	bytes atomic.Int64

	mu    sync.Mutex
	items map[int]spare[T] // keyed by partition
}

type spare[T any] struct {
	value  T
	bytes  int
	expiry clock.Instant
}

func (s *Store) spareBytes() int64 { return s.retired.bytes.Load() + s.tallies.bytes.Load() }

// evictSpares drops spares until the store is within Config.MaxBytes. Tallies go first, because a retired
// copy may be the only copy of its partition that is left.
func (s *Store) evictSpares() {
	isOverfull := func() bool { return s.bytes() > s.maxBytes }
	if s.maxBytes > 0 && s.spareBytes() > 0 && isOverfull() {
		s.tallies.dropWhile(isOverfull)
		s.retired.dropWhile(isOverfull)
	}
}

func (s *spares[T]) put(partition int, item spare[T]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.items == nil {
		s.items = map[int]spare[T]{}
	}
	s.dropLocked(partition)
	s.items[partition] = item
	s.bytes.Add(int64(item.bytes))
}

func (s *spares[T]) get(partition int, now clock.Instant) (_ T, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	item, ok := s.items[partition]
	return item.value, ok && now < item.expiry
}

func (s *spares[T]) drop(partition int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropLocked(partition)
}

func (s *spares[T]) dropWhile(condition func() bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for partition := range s.items {
		if !condition() {
			return
		}
		s.dropLocked(partition)
	}
}

func (s *spares[T]) dropExpired(now clock.Instant) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for partition, item := range s.items {
		if item.expiry <= now {
			s.dropLocked(partition)
		}
	}
}

func (s *spares[T]) dropLocked(partition int) {
	s.bytes.Add(-int64(s.items[partition].bytes))
	delete(s.items, partition)
}
