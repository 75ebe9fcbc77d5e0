package store_test

import (
	"testing"

	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
)

// lease takes one token, and asks for a lease.
func lease(t *testing.T, s *store.Store, rule *limit.Rule, now int64) store.Verdict {
	return ask(t, s, store.Request{Rule: rule, Digest: digest("a"), Tokens: 1, Lease: true}, now)
}

// During a rolling deploy, requests with the old and the new limit alternate.
func TestAlternatingLimitsForgetOneLeaseAtMost(t *testing.T) {
	fast := newRule(t, 0, tokenBucket(5000, second)) // a lease has up to 50 tokens
	// A log can't remember so many tokens.
	for _, name := range []string{"token bucket", "leaky bucket", "fixed window", "sliding window"} {
		s, other, passed := newStore(0), newRule(t, 0, specs[name]), int64(0)
		for range 200 {
			passed += take(t, s, fast, "a", 39, 0).Charged + lease(t, s, fast, 0).Charged
			left(t, s, other, "a", 0)
		}
		if passed < 5000 || passed > 5050 {
			t.Errorf("%s: %d tokens passed, want 5000 to 5050", name, passed)
		}
	}
}

func TestLeasesPauseWhileLimitsAlternate(t *testing.T) {
	s, old, next := newStore(0), newRule(t, 0, tokenBucket(5000, second)), newRule(t, 0, tokenBucket(6000, second))
	for now := int64(0); now <= 3*second; now += second / 2 {
		take(t, s, old, "a", 1, now)
		if leased := lease(t, s, old, now).Leased; leased != (now == 0) {
			t.Errorf("a lease at %d: %t", now, leased)
		}
		take(t, s, next, "a", 1, now)
	}
	if !lease(t, s, next, 4*second).Leased {
		t.Error("no lease a second after the last change")
	}
}

func TestAChangedLimitIsExactWithoutALease(t *testing.T) {
	old := newRule(t, 0, tokenBucket(60_000, minute))
	for _, spec := range []limit.Spec{tokenBucket(100, minute), {Count: 1e6, Per: second, Burst: 100}} {
		s := newStore(0)
		take(t, s, old, "a", 40, 0)
		if got := left(t, s, newRule(t, 0, spec), "a", 0); got != 60 {
			t.Errorf("%+v: %d tokens are left, want 60", spec, got)
		}
	}
}

func TestAChangedLimitForgetsALeaseAtEveryOwner(t *testing.T) {
	fast, partition := newRule(t, 0, tokenBucket(1e6, second)), digest("a").Partition()
	for way, receive := range map[string]func(*store.Store, []byte) error{
		"copy":     func(s *store.Store, b []byte) error { return s.Replace(partition, b, false, 0) },
		"split":    func(s *store.Store, b []byte) error { return s.Merge(partition, b, 0) },
		"snapshot": func(s *store.Store, b []byte) error { return s.Restore(partition, b, true, 0, 0) },
	} {
		for name, spec := range specs {
			first, next := newStore(0), newStore(0)
			take(t, next, fast, "a", 1, 0)
			take(t, first, fast, "a", 1, 0)
			lease(t, first, fast, 0)
			take(t, first, fast, "a", 3, 0)
			if err := receive(next, first.AppendCopy(nil, partition, 0)); err != nil {
				t.Fatal(err)
			}
			slow := newRule(t, 0, spec)
			if a, b := left(t, first, slow, "a", 0), left(t, next, slow, "a", 0); a != 7 || b != 7 {
				t.Errorf("%s, %s: %d and %d tokens are left, want 7", way, name, a, b)
			}
		}
	}
}
