package store_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
)

// alice is the key of these tests.
var alice = digest("alice")

func datedCopy(s *store.Store, now int64) store.DatedCopy {
	return store.DatedCopy{Buckets: s.AppendCopy(nil, alice.Partition(), clock.Instant(now)), Made: clock.Instant(now)}
}

// addBranch adds to trunk what branch has beyond base, unless the rule was lowered since a time.
func addBranch(trunk, branch *store.Store, base store.DatedCopy, since, now int64) {
	partition, at := alice.Partition(), clock.Instant(now)
	trunk.MergeDecreases(partition, branch.Decreases(partition))
	charges := store.DatedCopy{Buckets: trunk.Minus(partition, datedCopy(branch, now), base, at), Made: at}
	trunk.Raise(partition, trunk.Plus(partition, datedCopy(trunk, now), charges, at), clock.Instant(since), at)
}

// fork returns two stores in which alice has used some tokens, and the copy that they share.
func fork(t *testing.T, rule *limit.Rule, tokens int64) (trunk, branch *store.Store, base store.DatedCopy) {
	trunk, branch = newStore(0), newStore(0)
	take(t, trunk, rule, "alice", tokens, 0)
	take(t, branch, rule, "alice", tokens, 0)
	return trunk, branch, datedCopy(branch, 0)
}

func TestSumOfEachAlgorithm(t *testing.T) {
	for name, spec := range specTable {
		for _, tt := range []struct{ onBranch, left int64 }{{4, 1}, {8, 0}} {
			rule := newRule(t, 0, spec)
			trunk, branch, base := fork(t, rule, 2)
			take(t, trunk, rule, "alice", 3, second)
			take(t, branch, rule, "alice", tt.onBranch, second)
			addBranch(trunk, branch, base, 0, 2*second)
			if spec.Kind == limit.LeakyBucket {
				tt.left = 5
			}
			if got := ask(t, trunk, store.InspectRequest(rule, alice, 0), 2*second); got.Usage().Used != 10-tt.left {
				t.Errorf("%s: 2 + 3 + %d tokens give %+v, want %d used", name, tt.onBranch, got.Usage(), 10-tt.left)
			}
		}
	}
}

// An attempt to lower a usage counts although it finds no bucket.
func TestSumLeavesLoweredRulesOut(t *testing.T) {
	rule := newRule(t, 0, limit.Spec{Kind: limit.FixedWindow, Count: 100, Per: day, Burst: 100})
	for name, tt := range map[string]struct {
		request     store.Request
		since, left int64
	}{
		"reset":          {store.Request{Op: store.Reset, Digest: alice}, 0, 80},
		"refund":         {store.Request{Op: store.Settle, Digest: alice, Receipt: limit.Receipt{Tokens: 3}}, 0, 80},
		"cancelled turn": {store.Request{Op: store.Settle, Digest: alice, Receipt: limit.Receipt{Tokens: 3, IsTurn: true}}, 0, 80},
		"another key":    {store.Request{Op: store.Reset, Digest: store.Digest{Hi: alice.Hi, Lo: alice.Lo ^ 1<<8}}, 0, 80},
		"another rule":   {store.Request{Op: store.Reset, Digest: store.Digest{Hi: alice.Hi, Lo: alice.Lo ^ 1<<40}}, 0, 70},
		"earlier reset":  {store.Request{Op: store.Reset, Digest: alice}, minute, 70},
		"higher cost":    {store.Request{Op: store.Settle, Digest: alice, Tokens: 4, Receipt: limit.Receipt{Tokens: 3}}, 0, 69},
	} {
		trunk, branch := newStore(0), newStore(0)
		tt.request.Rule = rule
		ask(t, branch, tt.request, 0)
		take(t, branch, rule, "alice", 10, minute)
		take(t, trunk, rule, "alice", 20, minute)
		addBranch(trunk, branch, store.DatedCopy{}, tt.since, minute)
		if got := left(t, trunk, rule, "alice", minute); got != tt.left {
			t.Errorf("%s: %d tokens are left, want %d", name, got, tt.left)
		}
	}
}

func TestUnreadableBaseGivesNoSum(t *testing.T) {
	rule := newRule(t, 0, specTable["fixed window"])
	trunk, branch, base := fork(t, rule, 2)
	base.Buckets = base.Buckets[:len(base.Buckets)-1]
	addBranch(trunk, branch, base, 0, second)
	if got := left(t, trunk, rule, "alice", second); got != 8 {
		t.Errorf("%d tokens are left, want 8", got)
	}
}

// The clock steps back by almost a day just before the end of a window, which then goes on. The
// base's window has ended, but its tokens aren't new.
func TestClockStepInventsNoCharge(t *testing.T) {
	rule := newRule(t, 0, specTable["aligned window"])
	trunk, branch, base := fork(t, rule, 2)
	end := day - epoch%day
	trunk.SetEpoch(epoch-day+10*minute, clock.Instant(end-second))
	branch.SetEpoch(epoch-day+10*minute, clock.Instant(end-second))
	addBranch(trunk, branch, base, 0, end+hour)
	if got := left(t, trunk, rule, "alice", end+hour); got != 8 {
		t.Errorf("%d tokens are left, want 8", got)
	}
}

// Both sides change a limit for a while, as by an override that expires. The tokens of the base may
// then come back later than the base says, but they aren't new.
func TestInterimLimitInventsNoCharge(t *testing.T) {
	withCount := func(spec limit.Spec, count int64) *limit.Rule {
		spec.Count, spec.Burst = count, count
		return newRule(t, 0, spec)
	}
	check := func(name string, rule, interim *limit.Rule) {
		for _, merged := range []int64{9 * hour, 25 * hour} {
			trunk, branch, base := fork(t, rule, 100)
			for _, s := range []*store.Store{trunk, branch} {
				take(t, s, interim, "alice", 1, 2*hour)
				take(t, s, rule, "alice", 1, 8*hour)
			}
			least := left(t, trunk, rule, "alice", merged) - 2
			addBranch(trunk, branch, base, 0, merged)
			if got := left(t, trunk, rule, "alice", merged); got < least {
				t.Errorf("%s: %d tokens are left after %d h, want at least %d", name, got, merged/hour, least)
			}
		}
	}
	for name, spec := range specTable {
		for interimName, interim := range specTable {
			for _, count := range []int64{110, 300, 900} {
				check(fmt.Sprintf("%s, then %s of %d", name, interimName, count), withCount(spec, 300), withCount(interim, count))
			}
		}
	}
}

// Customers change their plans all the time, which must not stop the sum of a quota.
func TestSumAfterAHigherQuota(t *testing.T) {
	for _, name := range []string{"fixed window", "calendar window", "sliding log"} {
		higher := specTable[name]
		higher.Count, higher.Burst = 20, 20
		trunk, rule := newStore(0), newRule(t, 0, higher)
		take(t, trunk, newRule(t, 0, specTable[name]), "alice", 2, 0)
		take(t, trunk, rule, "alice", 3, second)
		branch := newStore(0)
		take(t, branch, rule, "alice", 4, second)
		addBranch(trunk, branch, store.DatedCopy{}, 0, second)
		if got := left(t, trunk, rule, "alice", second); got != 11 {
			t.Errorf("%s: %d tokens are left, want 11", name, got)
		}
	}
}

func TestRebaseKeepsSettlements(t *testing.T) {
	rule := newRule(t, 0, specTable["fixed window"])
	for _, tt := range []struct{ whilePaused, afterRefund, used int64 }{{0, 0, 1}, {2, 0, 3}, {2, 6, 8}} {
		paused, owner, base := fork(t, rule, 6)
		take(t, paused, rule, "alice", tt.whilePaused, 0)
		ask(t, owner, store.Request{Rule: rule, Digest: alice, Op: store.Settle, Tokens: 1, Receipt: limit.Receipt{Tokens: 6}}, 0)
		take(t, owner, rule, "alice", tt.afterRefund, 0)
		c := owner.Rebase(alice.Partition(), datedCopy(paused, 0), base, 0, 0)
		if err := owner.Merge(alice.Partition(), c.Buckets, store.NoneOutdated, c.Made, 0); err != nil {
			t.Fatal(err)
		}
		if got := 10 - left(t, owner, rule, "alice", 0); got != tt.used {
			t.Errorf("%+v: %d tokens are used", tt, got)
		}
	}
}

// The other side may have charged the first attempt of a retry.
func TestRetryRulesOutSum(t *testing.T) {
	rule := newRule(t, 0, specTable["fixed window"])
	for op, wantUsed := range map[store.Op]int64{store.Take: 3, store.Settle: 3, store.Peek: 4} {
		trunk, branch := newStore(0), newStore(0)
		take(t, trunk, rule, "alice", 2, 0)
		ask(t, trunk, store.Request{Rule: rule, Digest: alice, Op: op, Tokens: 1, IsRetry: true}, 0)
		take(t, branch, rule, "alice", 2, 0)
		addBranch(trunk, branch, store.DatedCopy{}, 0, 0)
		if got := 10 - left(t, trunk, rule, "alice", 0); got != wantUsed {
			t.Errorf("after a retry of operation %d, %d tokens are used, want %d", op, got, wantUsed)
		}
	}
}

func TestDecreasesAreBounded(t *testing.T) {
	const rules = 1000
	s := newStore(0)
	for tag := range uint64(rules) {
		s.RecordDecrease(store.Digest{Hi: alice.Hi, Lo: alice.Lo + tag<<32}, clock.Instant(int64(tag)*minute))
	}
	if l := s.Decreases(alice.Partition()); len(l) > 16 || l[0].Time > l[len(l)-1].Time {
		t.Errorf("Decreases() = %v, want at most 16, and the oldest first", l)
	}
	rule, branch := newRule(t, 0, specTable["fixed window"]), newStore(0)
	take(t, s, rule, "alice", 2, rules*minute)
	take(t, branch, rule, "alice", 1, rules*minute)
	addBranch(s, branch, store.DatedCopy{}, 0, rules*minute)
	if got := left(t, s, rule, "alice", rules*minute); got != 8 {
		t.Errorf("%d tokens are left after the oldest decrease was displaced, want 8", got)
	}
}

func TestTalliesExpire(t *testing.T) {
	const expiry, size = clock.Instant(24 * time.Hour), 1 << 16
	s := newStore(0)
	s.KeepTallies(7, store.Tallies{Base: make([]byte, size), Branch: make([]byte, size), Trunk: make([]byte, size)})
	again := s.Sweep(expiry - 1)
	if _, ok := s.Tallies(7, expiry-1); !ok || again == 0 || s.Stats().Bytes < 3*size {
		t.Errorf("before the expiry: kept is %t, next sweep after %v, %+v", ok, again, s.Stats())
	}
	_, ok := s.Tallies(7, expiry)
	if again := s.Sweep(expiry); ok || again != 0 || s.Stats().Bytes >= size {
		t.Errorf("at the expiry: kept is %t, next sweep after %v, %+v", ok, again, s.Stats())
	}
}

func TestTalliesYieldTheirMemory(t *testing.T) {
	const maxBytes = 1 << 20
	s, rule := newStore(maxBytes), newRule(t, 0, tokenBucket(10, day))
	s.Retire(7, make([]byte, 1000), 0, 0)
	for partition := range partitions {
		s.KeepTallies(partition, store.Tallies{Base: make([]byte, 2*maxBytes/partitions)})
	}
	for i := range 12_000 {
		if stats := s.Stats(); stats.Bytes > maxBytes || stats.Bytes < maxBytes*9/10 || stats.Shared > 0 {
			t.Fatalf("with %d keys: %+v, want a bucket for each, and tallies in the rest of the memory", i, stats)
		}
		take(t, s, rule, fmt.Sprint(i), 1, 0)
	}
	if _, ok := s.Retired(7, 0); !ok {
		t.Error("the retired copy was dropped before the tallies")
	}
}
