package slots

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
)

// newOwner returns a table that owns all partitions, reaches nobody, and reads the given clock.
func newOwner(now func() clock.Instant) *Table {
	return New(Config{
		Self:    1,
		Owned:   func(int) bool { return true },
		Owner:   func(int) replica.Incarnation { return 1 },
		Now:     now,
		Go:      func(string, func()) {},
		Timeout: timeout,
	})
}

// sendRunning tells the owner how many requests of key1 run on replica 2, under a limit of 1.
func sendRunning(t *testing.T, owner *Table, number uint64, running int64) {
	t.Helper()
	counts := appendCounts(nil, slotCounts{Digest: key1, Number: number, Limit: 1, Running: running})
	if _, err := owner.HandleCall(2, CountsKind, counts); err != nil {
		t.Fatal(err)
	}
}

// A real clock moves between two statements. Whatever it does, a released slot must go to the
// caller that waits, in a loop that ends.
func TestWaiterGetsAReleasedSlotUnderAnyClock(t *testing.T) {
	for name, step := range map[string]time.Duration{
		"each reading is later":   time.Nanosecond,
		"each reading is earlier": -time.Nanosecond, // as if it were made long before its use
		"each statement stalls":   countsTTL,
	} {
		t.Run(name, func(t *testing.T) {
			var now, readings atomic.Int64
			owner := newOwner(func() clock.Instant {
				if readings.Add(1) > 1000 {
					t.Fatal("the table keeps reading the clock")
				}
				return clock.Instant(now.Add(int64(step)))
			})
			sendRunning(t, owner, 1, 1)
			calls := 0
			_, waiter, _ := owner.joinQueue(key1, func() int64 {
				if calls++; calls > 1000 {
					t.Fatal("the table loops under its lock")
				}
				return 1
			}, 0)
			sendRunning(t, owner, 2, 0)
			select {
			case <-waiter.done:
			default:
				t.Error("the waiting caller has no slot")
			}
		})
	}
}

// A time that is read before the lock can be older than the state behind it.
func TestClockIsReadUnderTheLock(t *testing.T) {
	var owner *Table
	owner = newOwner(func() clock.Instant {
		if owner.mu.TryLock() {
			owner.mu.Unlock()
			t.Error("the clock was read without the lock")
		}
		return 1
	})
	sendRunning(t, owner, 1, 1)
	k, _, _ := owner.joinQueue(key1, func() int64 { return 1 }, 0)
	owner.prepareRenewals(key1Partition)
	if err := owner.Merge(key1Partition, owner.Append(nil, key1Partition)); err != nil {
		t.Fatal(err)
	}
	sendRunning(t, owner, 2, 0)
	owner.freeSlot(k)
}
