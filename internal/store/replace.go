package store

import (
	"errors"
	"math"

	"github.com/shoal-dev/shoal/internal/limit"
)

// Replace overwrites buckets of a partition with a copy, whether the consumption rises or
// falls. If whole is set, Replace also removes all buckets that the copy lacks. After an error
// the partition is as before.
func (s *Store) Replace(partition int, copy []byte, whole bool, now int64) error {
	return s.receive(partition, copy, now, func(sh *shard, records []record) {
		if whole {
			s.removeIf(sh, 0, math.MaxInt, func(e *entry) bool { return e.id.Partition() == partition })
		}
		for i := range records {
			s.replace(sh, &records[i], now)
		}
	})
}

// Merge unites the buckets of a partition with the copy of a second owner, after a network
// split. The larger consumption stays.
func (s *Store) Merge(partition int, copy []byte, now int64) error {
	return s.receive(partition, copy, now, func(sh *shard, records []record) {
		for i := range records {
			if e := s.merge(sh, &records[i], now); e != nil {
				s.touch(sh, e)
			}
		}
	})
}

var errNoRoom = errors.New("store: MaxMemory has no room for all buckets")

// Restore merges a copy from a snapshot that was made at the time saved. isLatest says that the snapshot is
// later than all snapshots restored so far. Then the buckets of those snapshots are removed first, unless an
// owner has changed them. Changes doesn't report the buckets.
func (s *Store) Restore(partition int, copy []byte, isLatest bool, saved, now int64) error {
	hasLost := false
	err := s.receive(partition, copy, saved, func(sh *shard, records []record) {
		if isLatest {
			s.removeIf(sh, 0, math.MaxInt, func(e *entry) bool { return e.spec&restoredFlag != 0 && e.id.Partition() == partition })
		}
		lost := sh.counts.lost
		for i := range records {
			records[i].flag |= restoredFlag
			s.merge(sh, &records[i], now)
		}
		hasLost = sh.counts.lost > lost
	})
	if hasLost {
		return errNoRoom
	}
	return err
}

// receive checks a whole copy first, and then calls apply under the lock of the shard.
func (s *Store) receive(partition int, copy []byte, made int64, apply func(*shard, []record)) error {
	s.copies.mu.Lock()
	defer s.copies.mu.Unlock()
	records, err := s.readCopy(copy, partition, made)
	if err != nil {
		return err
	}
	sh := s.shard(partition)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	apply(sh, records)
	clear(records) // frees the copy
	return nil
}

// merge keeps the larger consumption of one bucket. The result is nil if the received bucket is full or
// finds no room.
func (s *Store) merge(sh *shard, r *record, now int64) *entry {
	if r.part == nil || r.state.IsFull(now) {
		return nil
	}
	if e := sh.find(r.id); e != nil {
		t := s.Time(now)
		r.state = r.part.Merge(s.load(sh, e, r.part, t), r.state, t)
		r.flag &= e.spec & restoredFlag
	}
	return s.replace(sh, r, now)
}

// replace overwrites one bucket. The result is nil if the bucket needs no entry or finds no
// room.
func (s *Store) replace(sh *shard, r *record, now int64) *entry {
	e := sh.find(r.id)
	switch {
	case r.part == nil:
		if e != nil {
			s.save(sh, e, &s.specOf(e).Part, limit.State{})
		}
		return e
	case e == nil && !s.makeRoom(sh, roomBytes+logBytes(&r.part.Spec), nil, now):
		sh.counts.lost++
		return nil
	case e == nil:
		e = s.insert(sh, r.id, r.part, now)
	}
	s.save(sh, e, r.part, r.state)
	e.spec = e.spec&^copiedFlags | r.flag
	return e
}
