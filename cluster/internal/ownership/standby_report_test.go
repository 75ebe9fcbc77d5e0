package ownership

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/transport"
)

// A caller stays below both limits while a replica looks for the cluster. The tokens of the short limit are
// back when the report comes.
func TestLateReportUnderTwoLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 1)
		rule := ruleOf(twentyPerDay.Parts[0].Spec, limit.Spec{Count: 2, Per: int64(10 * time.Second), Burst: 2})
		early := g.start("b")
		for range 8 {
			early.Note(&store.Request{Rule: rule, Digest: digestOf("k"), Tokens: 1}, transport.ID{}, g.now())
			time.Sleep(10 * time.Second)
		}
		g.spread()
		g.settle()
		if used, left := usedOf(g.owner("k"), "k"), g.left(rule, "k"); used != 8 || left != 2 {
			t.Errorf("%d tokens of the day are charged and %d tokens are left, want 8 and 2", used, left)
		}
	})
}

// Windows and logs give no token back before the end of their period.
func TestLateReportWithinAWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 1)
		early, rules := g.start("b"), map[string]*limit.Rule{}
		for key, kind := range map[string]limit.Kind{"fixed": limit.FixedWindow, "sliding": limit.SlidingWindow, "log": limit.SlidingLog} {
			rules[key] = ruleOf(limit.Spec{Kind: kind, Count: 600, Per: int64(time.Minute), Burst: 600})
			early.Note(&store.Request{Rule: rules[key], Digest: digestOf(key), Tokens: 20}, transport.ID{}, g.now())
		}
		time.Sleep(2 * time.Second)
		g.spread()
		g.settle()
		for key, rule := range rules {
			if left := g.left(rule, key); left != 580 {
				t.Errorf("%s: %d tokens are left, want 580", key, left)
			}
		}
	})
}

// The refill of such costs takes more nanoseconds than an int64 can count.
func TestReportOfHugeCosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 1)
		early := g.start("b")
		costs := map[string][]int64{"large": {3_000_000}, "largest": {math.MaxInt64, math.MaxInt64}}
		for key := range costs {
			for _, cost := range costs[key] {
				early.Note(&store.Request{Rule: twentyPerDay, Digest: digestOf(key), Tokens: cost}, transport.ID{}, g.now())
			}
		}
		g.spread()
		g.settle()
		for key := range costs {
			if used := usedOf(g.owner(key), key); used != 80 {
				t.Errorf("%s: %d tokens are charged, want 4 bursts", key, used)
			}
		}
	})
}

// A caller asks for at most 20 tokens, and is denied. The standby has given the last 3 tokens to the request.
func TestDenialRefundsOnlyTheCharge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 2)
		owner, standby := g.owner("k"), g.standby("k")
		g.take(owner, twentyPerDay, "k", 17)
		r, id := store.Request{Rule: twentyPerDay, Digest: digestOf("k"), Tokens: 20, AtMost: true}, g.nextID(owner)
		owner.NoteDenial(&r, id, g.now())
		time.Sleep(500 * time.Millisecond)
		standby.DecideByCopy(&r, id, g.now(), new(store.Verdict))
		time.Sleep(500 * time.Millisecond)
		if used := usedOf(owner, "k"); used != 17 {
			t.Errorf("%d tokens are charged, want 17", used)
		}
	})
}
