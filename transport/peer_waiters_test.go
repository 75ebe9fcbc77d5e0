package transport

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
)

// Each waiter gets one answer: the answer to its number, or the status with which it ended.
func TestWaitersInAnyOrder(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 0))
	w := waiters{byNumber: map[uint64]waiter{}}
	waiting := map[uint64]*Exchange{}
	end := func(number uint64, status uint8) {
		if e := <-waiting[number].done; e[0] != status {
			t.Fatalf("waiter %d ended with %d, want %d", number, e[0], status)
		}
		delete(waiting, number)
	}
	for now := range clock.Instant(20_000) {
		if rng.IntN(3) < 2 {
			ex := new(Exchanges).Get()
			number := w.add(ex, now.Add(time.Duration(rng.Int64N(2000)))).number
			if waiting[number] != nil {
				t.Fatalf("number %d was given twice", number)
			}
			waiting[number] = ex
		}
		for number := range waiting { // any one
			if rng.IntN(3) == 0 {
				ex := waiting[number]
				w.answer(number, encodedAnswer{9}, 0)
				end(number, 9)
				w.answer(number, encodedAnswer{9}, 0)
				if len(ex.done) > 0 {
					t.Fatalf("waiter %d has two answers", number)
				}
			}
			break
		}
		if now%100 == 0 {
			next := w.failExpired(now, statusLate)
			for number, ex := range waiting {
				if w.byNumber[number].number != number {
					end(number, statusLate)
				}
				if len(ex.done) > 0 {
					t.Fatalf("waiter %d got an unexpected answer", number)
				}
			}
			for _, one := range w.byNumber {
				if one.expire <= now || one.expire < next {
					t.Fatalf("at %d: a waiter ends at %d, the next at %d", now, one.expire, next)
				}
			}
		}
		if len(w.byNumber) != len(waiting) {
			t.Fatalf("%d waiters, want %d", len(w.byNumber), len(waiting))
		}
	}
}
