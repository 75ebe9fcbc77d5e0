package store_test

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
)

// lateCharge returns a charge of the time 0 for alice.
func lateCharge(rule *limit.Rule, tokens int64) store.LateCharge {
	c := store.LateCharge{Rule: rule, Digest: digest("alice"), MaxBursts: 4}
	for _, part := range rule.Parts[:len(rule.Parts)-rule.Penalties] {
		c.Deltas = append(c.Deltas, part.Charge(limit.State{}, tokens, limit.Time{}))
	}
	return c
}

func TestLargestDebt(t *testing.T) {
	for _, c := range []struct{ reported, charged, wait int64 }{
		{3, 3, 0},
		{15, 15, 6 * hour},   // a debt of 5, and the request needs one token
		{100, 40, 31 * hour}, // 4 bursts
	} {
		s, rule := newStore(0), newRule(t, 0, tokenBucket(10, 10*hour), tokenBucket(1000, hour))
		s.ChargeLate(lateCharge(rule, c.reported), 0)
		if forgiven := s.Stats().Forgiven; forgiven != c.reported-c.charged {
			t.Errorf("%d tokens forgiven of %d, want %d", forgiven, c.reported, c.reported-c.charged)
		}
		if owed := s.Stats().Owed; owed != max(0, c.charged-10) {
			t.Errorf("%d tokens owed after a charge of %d", owed, c.charged)
		}
		if v := take(t, s, rule, "alice", 1, 0); int64(v.RetryAfter) != c.wait {
			t.Errorf("after %d reported tokens: %+v, want a wait of %v", c.reported, v, time.Duration(c.wait))
		}
		s.ChargeLate(lateCharge(rule, 1<<62), 0)
		if v := take(t, s, rule, "alice", 1, 0); int64(v.ResetAfter) != 40*hour {
			t.Error("the debt is not 3 bursts")
		}
	}
}

// everyKind returns a limit of each kind, with so many tokens in a period.
func everyKind(count, per int64) []limit.Spec {
	specs := []limit.Spec{
		{Kind: limit.TokenBucket}, {Kind: limit.LeakyBucket}, {Kind: limit.FixedWindow}, {Kind: limit.FixedWindow, Aligned: true},
		{Kind: limit.SlidingWindow}, {Kind: limit.SlidingWindow, Aligned: true}, {Kind: limit.SlidingLog},
	}
	for i := range specs {
		specs[i].Count, specs[i].Burst, specs[i].Per = count, count, per
	}
	return specs
}

// A client uses nine tenths of its limit. Some of its requests reach the owner only by reports, at
// any later time. The owner never denies one of the others.
func TestLateChargesLeaveNoDebt(t *testing.T) {
	const count, per = 20, 180 * second
	for _, spec := range everyKind(count, per) {
		rule := newRule(t, 0, spec)
		rapid.Check(t, func(rt *rapid.T) {
			s, now := newStore(0), int64(0)
			unreported := []store.LateCharge{lateCharge(rule, 0), lateCharge(rule, 0)} // of two replicas
			for range rapid.IntRange(1, 12).Draw(rt, "phases") {
				requester := rapid.IntRange(-1, 1).Draw(rt, "requester") // -1 reaches the owner
				for range rapid.IntRange(1, 3*count).Draw(rt, "requests") {
					now += per / (count * 9 / 10)
					if requester >= 0 {
						delta := &unreported[requester].Deltas[0]
						*delta = rule.Parts[0].Charge(*delta, 1, s.Time(clock.Instant(now)))
					} else if v := take(t, s, rule, "alice", 1, now); !v.Allowed {
						rt.Fatalf("%+v: take() at %v = %+v, want allowed", spec, time.Duration(now), v)
					}
				}
				if i := rapid.IntRange(-1, 1).Draw(rt, "reporter"); i >= 0 {
					s.ChargeLate(unreported[i], clock.Instant(now))
					unreported[i] = lateCharge(rule, 0)
				}
			}
		})
	}
}

// Tokens that haven't come back are charged, even if the owner has opened the window a little
// later, and each once.
func TestLateChargesCount(t *testing.T) {
	for _, spec := range everyKind(100, 1000*hour) {
		for _, byOwner := range []int64{0, 5} {
			s, rule := newStore(0), newRule(t, 0, spec)
			take(t, s, rule, "alice", byOwner, second)
			late := lateCharge(rule, 12)
			late.AlreadyCharged = 2
			s.ChargeLate(late, clock.Instant(2*second))
			if v := take(t, s, rule, "alice", 0, 3*second); v.Remaining != 90-byOwner || s.Stats().Forgiven != 0 {
				t.Errorf("%+v, %d tokens by the owner: %d are left, %d forgiven", spec, byOwner, v.Remaining, s.Stats().Forgiven)
			}
		}
	}
}

// The owner can't tell which tokens of a much older window belong to its own.
func TestDoubtfulTokensAreForgivenAndCounted(t *testing.T) {
	for _, kind := range []limit.Kind{limit.FixedWindow, limit.SlidingWindow} {
		s, rule := newStore(0), newRule(t, 0, limit.Spec{Kind: kind, Count: 100, Burst: 100, Per: hour})
		take(t, s, rule, "alice", 5, hour/2)
		s.ChargeLate(lateCharge(rule, 12), clock.Instant(hour/2))
		if v := take(t, s, rule, "alice", 0, hour/2); v.Remaining != 95 || s.Stats().Forgiven != 12 {
			t.Errorf("kind %d: ChargeLate(12) leaves %d remaining and %d forgiven, want 95 and 12", kind, v.Remaining, s.Stats().Forgiven)
		}
	}
}

// After a fault, the requests of a key without room may reach its owner only as late charges. They
// must still raise the alert for full memory.
func TestLateChargeWithoutRoomIsCounted(t *testing.T) {
	s, rule := newStore(1<<20), newRule(t, 0, tokenBucket(1000, 1000*day))
	flood(t, s, rule, 0, second/30)
	before := s.Stats().Overflow
	s.ChargeLate(lateCharge(rule, 3), clock.Instant(second/30))
	if counted := s.Stats().Overflow - before; counted != 1 {
		t.Errorf("ChargeLate(key without room) raises Overflow by %d, want 1", counted)
	}
}
