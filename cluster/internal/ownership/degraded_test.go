package ownership

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/transport"
)

// A caller stays below both limits while a replica looks for the cluster. The tokens of the short
// limit are back when the report comes.
func TestLateReportUnderTwoLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 1)
		rule := ruleOf(twentyPerDay.Parts[0].Spec, limit.Spec{Count: 2, Per: int64(10 * time.Second), Burst: 2})
		early := g.start("b")
		for range 8 {
			early.RecordCharge(&store.Request{Rule: rule, Digest: digestOf("k")}, transport.ID{}, 1, g.now())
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
			early.RecordCharge(&store.Request{Rule: rules[key], Digest: digestOf(key)}, transport.ID{}, 20, g.now())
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
				early.RecordCharge(&store.Request{Rule: twentyPerDay, Digest: digestOf(key)}, transport.ID{}, cost, g.now())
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

// Several replicas give different numbers of tokens to one call of TakeAtMost. The owner gives 10
// tokens, and the largest charge counts.
func TestDifferentDecisionsForOneRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 2)
		for key, want := range map[string]int64{
			"standby": 10, "share": 12, "standby share": 12, "share standby": 12,
		} {
			owner, standby := g.owner(key), g.standby(key)
			r, id := store.Request{Rule: twentyPerDay, Digest: digestOf(key)}, g.nextID(owner)
			g.take(owner, twentyPerDay, key, 7+10)
			owner.Answers.Remember(id, r.Digest.Partition(), 10, &store.Verdict{Allowed: true}, g.now())
			for step := range strings.FieldsSeq(key) {
				switch step {
				case "standby":
					r.Tokens = 3
					standby.DecideByCopy(&r, id, g.now(), new(store.Verdict))
				case "share":
					r.Tokens = 12
					owner.RecordCharge(&r, id, r.Tokens, g.now())
				}
				time.Sleep(500 * time.Millisecond)
			}
			if charged := int64(usedOf(owner, key)) - 7; charged != want {
				t.Errorf("%s: %d tokens are charged, want %d", key, charged, want)
			}
		}
	})
}

// The standby's report overtakes the request. An answer without the charge would make the request
// free.
func TestAnswerAfterAReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 2)
		owner := g.owner("k")
		r, id := store.Request{Rule: twentyPerDay, Digest: digestOf("k"), Tokens: 100, AtMost: true}, g.nextID(owner)
		g.standby("k").DecideByCopy(&r, id, g.now(), new(store.Verdict))
		time.Sleep(500 * time.Millisecond)
		var v store.Verdict
		owner.Answers.Once(id, &r, g.now(), &v, func() bool { return false })
		if want := (store.Verdict{Allowed: true, Degraded: true, Charged: 20}); v != want {
			t.Errorf("Once(reported request) = %+v, want %+v", v, want)
		}
	})
}

func TestNotesWithLogsAreBounded(t *testing.T) {
	const memory = 1 << 20
	o := New(Config{Store: store.New(store.Config{MaxBytes: memory}), Answers: new(transport.AnswerCache), Now: func() clock.Instant { return 1 }})
	rule := ruleOf(limit.Spec{Kind: limit.SlidingLog, Count: 1000, Per: int64(time.Hour), Burst: 1000})
	for i := range 1000 {
		o.RecordCharge(&store.Request{Rule: rule, Digest: digestOf(fmt.Sprint(i / 2))}, transport.ID{}, 500, 1)
	}
	if bytes := 8 * o.Metrics().Unreported; bytes > memory/7 {
		t.Errorf("the ledger's logs take %d of %d bytes, want at most a seventh", bytes, memory)
	}
}
