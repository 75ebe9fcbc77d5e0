package store_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
)

// waiters books and cancels the turns of one key, at a time that stands still.
type waiters struct {
	testing.TB
	store  *store.Store
	rule   *limit.Rule
	serial uint64
}

// newWaiters books turns of one token, and returns their receipts.
func newWaiters(t testing.TB, turns int, specs ...limit.Spec) (*waiters, []limit.Receipt) {
	w := &waiters{TB: t, store: newStore(0), rule: newRule(t, 0, specs...)}
	var receipts []limit.Receipt
	for range turns {
		receipts = append(receipts, w.book(1))
	}
	return w, receipts
}

func (w *waiters) book(tokens int64) limit.Receipt {
	w.serial++
	r := store.Request{Rule: w.rule, Digest: digest("alice"), Tokens: tokens, MaxWait: 24 * time.Hour, Receipt: limit.Receipt{Serial: w.serial}}
	return limit.Receipt{Tokens: tokens, Age: -ask(w, w.store, r, hour).Delay, IsTurn: true, Serial: w.serial}
}

func (w *waiters) cancel(receipts ...limit.Receipt) {
	for _, receipt := range receipts {
		ask(w, w.store, store.Request{Rule: w.rule, Digest: digest("alice"), Op: store.Settle, Receipt: receipt}, hour)
	}
}

// expect books turns of one token, and checks how many seconds away they are.
func (w *waiters) expect(seconds ...int) {
	w.Helper()
	for _, s := range seconds {
		if got, want := -w.book(1).Age, time.Duration(s)*time.Second; got != want {
			w.Errorf("the next turn is in %v, want %v", got, want)
		}
	}
}

// moveTo hands the key over to another store.
func (w *waiters) moveTo(to *store.Store) {
	partition, now := digest("alice").Partition(), clock.Instant(hour)
	transfer(w, w.store, to, "alice", hour)
	to.AdoptTurns(partition, w.store.Turns(partition, now), now)
	w.store = to
}

func TestCancelledTurns(t *testing.T) {
	for name, test := range map[string]func(w *waiters, turns []limit.Receipt){
		"the next callers take them, earliest first": func(w *waiters, turns []limit.Receipt) {
			w.cancel(turns[3], turns[1])
			w.expect(1, 3, 5)
		},
		"the last ones come back": func(w *waiters, turns []limit.Receipt) {
			turns[3].Serial = 0
			w.cancel(turns[3], turns[2], turns[4])
			w.expect(2, 3, 4, 5)
		},
		"the serial names the turn, not the time": func(w *waiters, turns []limit.Receipt) {
			turns[2].Age -= 2500 * time.Millisecond
			w.cancel(turns[2])
			w.expect(2, 5)
		},
		"one without a serial isn't given away": func(w *waiters, turns []limit.Receipt) {
			turns[2].Serial = 0
			w.cancel(turns[2])
			w.expect(5)
		},
		"a second cancellation frees nothing": func(w *waiters, turns []limit.Receipt) {
			w.cancel(turns[4])
			w.expect(4)
			w.cancel(turns[4])
			w.expect(5)
		},
		"a reset forgets them": func(w *waiters, turns []limit.Receipt) {
			w.cancel(turns[2])
			ask(w, w.store, store.Request{Rule: w.rule, Digest: digest("alice"), Op: store.Reset}, hour)
			w.expect(0, 1, 2, 3, 4)
		},
		"a merge forgets them": func(w *waiters, turns []limit.Receipt) {
			w.cancel(turns[2])
			partition, now := digest("alice").Partition(), clock.Instant(hour)
			if err := w.store.Merge(partition, w.store.AppendCopy(nil, partition, now), store.NoneOutdated, now, now); err != nil {
				w.Fatal(err)
			}
			w.expect(5)
		},
		"they move, and only one owner gives them away": func(w *waiters, turns []limit.Receipt) {
			first := w.store
			w.cancel(turns[1])
			w.moveTo(newStore(0))
			w.cancel(turns[3])
			w.expect(1, 3)
			w.moveTo(first)
			w.expect(5)
		},
		"a former owner gives none away": func(w *waiters, turns []limit.Receipt) {
			w.cancel(turns[1])
			w.store.Disown(digest("alice").Partition())
			var v store.Verdict
			w.store.DecideFromCopy(&store.Request{Rule: w.rule, Digest: digest("alice"), Tokens: 1, MaxWait: time.Hour}, clock.Instant(hour), &v)
			if v.Delay != 5*time.Second {
				w.Errorf("the next turn is in %v, want 5s", v.Delay)
			}
		},
	} {
		t.Run(name, func(t *testing.T) { test(newWaiters(t, 5, tokenBucket(1, second))) })
	}
}

func TestVacantTurnNeedsTheSameCost(t *testing.T) {
	w, turns := newWaiters(t, 5, tokenBucket(2, 2*second)) // at 0, 0, 1, 2 and 3 s
	w.cancel(turns[2])
	if got := -w.book(2).Age; got != 5*time.Second {
		t.Errorf("the turn for 2 tokens is in %v, want 5s", got)
	}
	w.expect(1)
}

// A quota refunds a cancelled turn at once, so the next caller pays it.
func TestVacantTurnChargesTheOtherLimits(t *testing.T) {
	w, turns := newWaiters(t, 5, tokenBucket(1, second), tokenBucket(5, 5*hour))
	w.cancel(turns[2], turns[3])
	w.expect(2)
	ask(t, w.store, store.Request{Rule: w.rule, Digest: digest("alice"), Op: store.Settle, Tokens: 1}, hour)
	w.expect(3600)
}

// A cancelled turn that isn't remembered stays unused.
func TestCancelledTurnsAreBounded(t *testing.T) {
	const remembered = 4096
	w, turns := newWaiters(t, 5000, tokenBucket(1, second))
	w.cancel(turns[1:4999]...)
	for i := range remembered {
		w.expect(1 + i)
	}
	w.expect(5000)
}

// A turn without a note isn't given away, but still comes back if it is the last.
func TestBookedTurnsAreBounded(t *testing.T) {
	const noted = 8192
	w, turns := newWaiters(t, noted+4, tokenBucket(1, second)) // the first doesn't wait
	w.cancel(turns[noted], turns[noted+1], turns[noted+3])
	w.expect(noted, noted+3)
}

func FuzzAdoptTurns(f *testing.F) {
	w, turns := newWaiters(f, 5, tokenBucket(1, second))
	w.cancel(turns[2])
	partition, now := digest("alice").Partition(), clock.Instant(hour)
	f.Add(w.store.Turns(partition, now))
	f.Fuzz(func(t *testing.T, encoded []byte) {
		w, turns := newWaiters(t, 5, tokenBucket(1, second))
		w.store.AdoptTurns(partition, encoded, now)
		w.book(1)
		w.cancel(turns...)
		w.store.Sweep(now.Add(time.Hour))
	})
}

// BenchmarkBookTurn measures 1,000 bookings behind 3,000 turns: none cancelled, or all but the last, with
// the same cost or another one.
func BenchmarkBookTurn(b *testing.B) {
	for _, tt := range []struct{ cancelled, tokens int64 }{{0, 1}, {3000, 1}, {3000, 2}} {
		b.Run(fmt.Sprintf("cancelled=%d/tokens=%d", tt.cancelled, tt.tokens), func(b *testing.B) {
			for b.Loop() {
				b.StopTimer()
				w, turns := newWaiters(b, 3003, tokenBucket(2, second))
				w.cancel(turns[2 : 2+tt.cancelled]...)
				b.StartTimer()
				for range 1000 {
					w.book(tt.tokens)
				}
			}
		})
	}
}
