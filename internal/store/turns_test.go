package store_test

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
)

// A cancelled turn comes back only when no turn stands behind it. Otherwise two callers would get
// one turn.
func TestCancelledTurns(t *testing.T) {
	s, rule := newStore(0), newRule(t, 0, tokenBucket(1, second))
	wait := func() time.Duration {
		return ask(t, s, store.Request{Rule: rule, Digest: digest("alice"), Tokens: 1, MaxWait: time.Hour}, hour).Delay
	}
	cancel := func(turn time.Duration) {
		receipt := limit.Receipt{Tokens: 1, Age: -turn, IsTurn: true}
		ask(t, s, store.Request{Rule: rule, Digest: digest("alice"), Op: store.Settle, Receipt: receipt}, hour)
	}
	for range 4 { // turns at 0, 1, 2 and 3 s
		wait()
	}
	cancel(2 * time.Second)
	if next := wait(); next != 4*time.Second {
		t.Errorf("after a turn in the middle was cancelled, the next is in %v, want 4 s", next)
	}
	cancel(3 * time.Second)
	cancel(4 * time.Second)
	if next := wait(); next != 2*time.Second {
		t.Errorf("after the last three turns were cancelled, the next is in %v, want 2 s", next)
	}
}

// A cancelled turn that isn't remembered stays unused.
func TestCancelledTurnsAreBounded(t *testing.T) {
	const turns, remembered = 5000, 4096
	s, rule := newStore(0), newRule(t, 0, tokenBucket(1, second))
	wait := func() time.Duration {
		return ask(t, s, store.Request{Rule: rule, Digest: digest("alice"), Tokens: 1, MaxWait: 2 * time.Hour}, hour).Delay
	}
	cancel := func(turn int) {
		receipt := limit.Receipt{Tokens: 1, Age: -time.Duration(turn) * time.Second, IsTurn: true}
		ask(t, s, store.Request{Rule: rule, Digest: digest("alice"), Op: store.Settle, Receipt: receipt}, hour)
	}
	for range 1 + turns {
		wait()
	}
	for turn := turns - 1; turn > 0; turn-- {
		cancel(turn)
	}
	cancel(turns)
	if next, want := wait(), (turns-remembered)*time.Second; next != want {
		t.Errorf("the next turn is in %v, want %v", next, want)
	}
}
