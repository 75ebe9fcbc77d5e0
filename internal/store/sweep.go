package store

import (
	"math"
	"runtime"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
)

const (
	// Sweep waits 250 ms for each 16384 slots. So the cost is 0.1 % of a core, for any number
	// of buckets.
	sweepInterval = 250 * time.Millisecond
	sweepSlots    = 16 << 10
	// maxSweepInterval bounds the time for which a full bucket takes memory.
	maxSweepInterval = time.Minute
	// lockedSlots is the number of slots between two releases of a shard's lock.
	lockedSlots = 1024
)

// Sweep removes all full buckets and expired copies, and returns the time until the next call is
// due. If the store is empty, the time is 0, and the next call is due when Filled receives.
func (s *Store) Sweep(at clock.Instant) (again time.Duration) {
	now := int64(at)
	slots, first := 0, int64(math.MaxInt64) // the first of the other buckets is full at this time
	isFull := func(e *entry) bool {
		if e.full > now {
			first = min(first, e.full)
		}
		return e.full <= now
	}
	for i := range s.shards {
		slots += s.sweepShard(&s.shards[i], now, isFull)
	}
	s.retired.dropIf(func(c retiredCopy) bool { return c.expiry <= at })
	if first == math.MaxInt64 && s.retired.bytes.Load() == 0 {
		return 0
	}
	soonest := sweepInterval * time.Duration(1+slots/sweepSlots)
	return max(soonest, min(time.Duration(first-now), maxSweepInterval))
}

// sweepShard returns the length of the shard's table.
func (s *Store) sweepShard(sh *shard, now int64, isFull func(*entry) bool) (slots int) {
	for {
		sh.mu.Lock()
		slots = s.removeIf(sh, slots, lockedSlots, isFull)
		isDone := slots >= len(sh.slots)
		if isDone {
			sh.sweepCancelled(now)
		}
		if isDone && len(sh.slots) > 4*int(sh.used)+minSlots {
			s.resize(sh, now)
		}
		sh.mu.Unlock()
		if isDone {
			return slots
		}
		runtime.Gosched() // requests come first
	}
}

// Filled returns a channel that receives when Sweep has work again.
func (s *Store) Filled() <-chan struct{} { return s.filled }
