package transport

import (
	"math/rand/v2"
	"testing"
)

// Each waiter gets one answer: the answer to its number, or the status with which it ended. Before,
// a waiter hears at its time until that no answer has come.
func TestWaitersInAnyOrder(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 0))
	var w waiters
	w.last = 1<<32 - 100 // the short numbers begin again at 0
	waiting := map[uint64]*Exchange{}
	until := map[uint64]int64{} // of the waiters that have heard nothing yet
	end := func(number uint64, status uint8) {
		delete(until, number)
		if e := <-waiting[number].done; e[0] != status {
			t.Fatalf("waiter %d ended with %d, want %d", number, e[0], status)
		}
		delete(waiting, number)
	}
	for now := range int64(20_000) {
		if rng.IntN(3) < 2 {
			c := new(Exchanges).Get()
			early := now + rng.Int64N(2000)
			number := w.add(c, early, early+rng.Int64N(200)).number
			if waiting[number] != nil {
				t.Fatalf("number %d was given twice", number)
			}
			waiting[number], until[number] = c, early
		}
		for number := range waiting { // any one
			if rng.IntN(3) == 0 {
				w.take(uint32(number), 0) <- encodedAnswer{9}
				end(number, 9)
				if w.take(uint32(number), 0) != nil {
					t.Fatalf("waiter %d was taken twice", number)
				}
			}
			break
		}
		if now%100 == 0 {
			next := w.end(now, statusLate)
			for number, c := range waiting {
				if w.place(number).number != number {
					end(number, statusLate)
				} else if at, ok := until[number]; ok && at <= now {
					delete(until, number)
					if e := <-c.done; e[0] != statusPending {
						t.Fatalf("waiter %d heard %d at its time", number, e[0])
					}
				}
				if len(c.done) > 0 {
					t.Fatalf("waiter %d heard too much", number)
				}
			}
			for i := range w.table {
				if one := &w.table[i]; one.call != nil && (one.expire <= now || one.expire < next || one.until < next) {
					t.Fatalf("at %d: a waiter ends at %d, the next at %d", now, one.expire, next)
				}
			}
		}
		if w.count != len(waiting) {
			t.Fatalf("%d waiters, want %d", w.count, len(waiting))
		}
	}
}
