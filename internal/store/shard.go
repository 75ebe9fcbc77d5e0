package store

import (
	"sync"

	"github.com/shoal-dev/shoal/internal/limit"
)

// shard has the buckets of 16 partitions. mu guards all fields.
type shard struct {
	mu     sync.Mutex
	latest int64 // the time of the last decision
	table

	changed    []Digest              // ids of changed buckets, for Changes
	logs       map[Digest]*limit.Log // limit.State.Log by id
	logBytes   int                   // memory that is reserved for logs
	shared     int                   // number of shared buckets
	evictAt    int                   // the slot where makeRoom continues
	refundFrom [perShard]int64       // see Own
	counts     counts
}

// advance returns the time for a decision. A caller reads the clock before the lock, so a later request can
// come first. At the earlier time the bucket would lack a token, or its window would not have begun.
func (sh *shard) advance(now int64) int64 {
	sh.latest = max(sh.latest, now)
	return sh.latest
}

// specOf returns the Spec of an entry.
func (s *Store) specOf(e *entry) *spec { return s.specs.at(e.spec & specMask) }

// state returns the state of an entry under its own Spec.
func (sh *shard) state(e *entry) limit.State {
	state := limit.State{FullAt: e.full, Detail: e.used, Before: e.before}
	if e.spec&logFlag != 0 {
		state.Log = sh.logs[e.id]
	}
	return state
}

// load returns the state of an entry. If the numbers of the limit have changed, load converts
// the entry. Otherwise a window would keep the former length until the next charge.
func (s *Store) load(sh *shard, e *entry, part *limit.Part, t limit.Time) limit.State {
	state := sh.state(e)
	if from := s.specOf(e); !from.SameSpec(part) {
		state = part.Convert(state, &from.Part, t)
		s.save(sh, e, part, state)
		s.touch(sh, e)
	}
	return state
}

// save writes a state to an entry. touch must follow, unless the state is a copy.
func (s *Store) save(sh *shard, e *entry, part *limit.Part, state limit.State) {
	if !s.specOf(e).SameSpec(part) {
		number := s.specs.acquire(part)
		s.releaseSpec(sh, e)
		s.setSpec(sh, e, number)
	}
	e.full, e.used, e.before = state.FullAt, state.Detail, state.Before
	switch {
	case state.Log != nil:
		if sh.logs == nil {
			sh.logs = make(map[Digest]*limit.Log)
		}
		sh.logs[e.id] = state.Log
		e.spec |= logFlag
	case e.spec&logFlag != 0:
		delete(sh.logs, e.id)
		e.spec &^= logFlag
	}
}

// touch adds a changed entry to the list for Changes.
func (s *Store) touch(sh *shard, e *entry) {
	e.spec &^= restoredFlag
	if s.track && e.spec&changedFlag == 0 {
		e.spec |= changedFlag
		s.markChanged(sh, e.id)
	}
}

// markChanged adds a bucket to the list for Changes. A bucket without an entry is full.
func (s *Store) markChanged(sh *shard, id Digest) {
	if !s.track || isShared(id) {
		return
	}
	if len(sh.changed) == 0 {
		signal(s.changed)
	}
	sh.changed = append(sh.changed, id)
}

// insert adds an entry for a full bucket.
func (s *Store) insert(sh *shard, id Digest, part *limit.Part, now int64) *entry {
	if !sh.hasSpace() {
		s.resize(sh, now)
	}
	if sh.used == 0 {
		signal(s.filled)
	}
	if isShared(id) {
		sh.shared++
	}
	e := entry{id: id}
	s.setSpec(sh, &e, s.specs.acquire(part))
	return sh.place(e)
}

func (s *Store) setSpec(sh *shard, e *entry, number uint32) {
	e.spec = e.spec&^specMask | number
	sh.logBytes += s.specOf(e).logBytes
}

func (s *Store) releaseSpec(sh *shard, e *entry) {
	sh.logBytes -= s.specOf(e).logBytes
	s.specs.release(e.spec & specMask)
}

// release frees all that an entry has outside of the table.
func (s *Store) release(sh *shard, e *entry) {
	s.releaseSpec(sh, e)
	if e.spec&logFlag != 0 {
		delete(sh.logs, e.id)
	}
	if isShared(e.id) {
		sh.shared--
	}
}

// removeIf removes those entries for which condition is true from n slots, beginning with slot
// i. The result is the next slot. The end of the table ends the search.
func (s *Store) removeIf(sh *shard, i, n int, condition func(*entry) bool) (next int) {
	for ; n > 0 && i < len(sh.slots); n-- {
		if e := &sh.slots[i]; e.spec != 0 && condition(e) {
			s.release(sh, e)
			sh.remove(i) // now another entry may be in slot i
		} else {
			i++
		}
	}
	return i
}

// resize gives the shard a table of the right length, without full buckets.
func (s *Store) resize(sh *shard, now int64) {
	live := 0
	for i := range sh.slots {
		if e := &sh.slots[i]; e.spec != 0 && e.full > now {
			live++
		}
	}
	old := sh.slots
	sh.table = table{slots: make([]entry, s.slotsFor(sh, live)), salt: s.salt}
	for i := range old {
		switch e := &old[i]; {
		case e.spec == 0:
		case e.full > now:
			sh.place(*e)
		default:
			s.release(sh, e)
		}
	}
}
