package store_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
)

// drawPlans returns three plans of one rule. They have the same limits with different counts. No log
// is long enough to need room to grow.
func drawPlans(t *rapid.T) (plans []*limit.Rule) {
	algorithms := rapid.SliceOfN(rapid.SampledFrom(slices.Sorted(maps.Keys(specTable))), 1, 2).Draw(t, "algorithms")
	for _, count := range []int64{2, 6, 16} {
		var specs []limit.Spec
		for _, name := range algorithms {
			spec := specTable[name]
			spec.Count, spec.Burst = count, count
			specs = append(specs, spec)
		}
		plans = append(plans, newRule(t, 0, specs...))
	}
	return plans
}

// drawOperation returns a request without a key.
func drawOperation(t *rapid.T, rule *limit.Rule) store.Request {
	tokens := rapid.Int64Range(1, 8).Draw(t, "tokens")
	operations := map[string]store.Request{
		"take":         {Tokens: tokens},
		"take at most": {Tokens: tokens, AtMost: true},
		"wait":         {Tokens: tokens, Caller: store.Waits, MaxWait: 48 * time.Hour},
		"peek":         {Op: store.Peek, Tokens: tokens},
		"inspect":      {Op: store.Inspect},
		"charge":       {Op: store.Settle, Tokens: tokens},
		"charge much":  {Op: store.Settle, Tokens: 10 * tokens},
		"refund":       {Op: store.Settle, Receipt: limit.Receipt{Tokens: tokens}},
		"reset":        {Op: store.Reset},
	}
	r := operations[rapid.SampledFrom(slices.Sorted(maps.Keys(operations))).Draw(t, "operation")]
	r.Rule = rule
	return r
}

// hasSharedDebt reports whether the first limit's shared bucket in partition 0 is in debt.
func hasSharedDebt(t fataler, s *store.Store, rule *limit.Rule, now int64) bool {
	stranger := store.Digest{Hi: 1000}
	var v store.Verdict
	s.DuringFlood(stranger, func() { v = ask(t, s, store.InspectRequest(rule, stranger, 0), now) })
	return v.Usage().Debt > 0
}

// Keys of one partition change their plans, while room comes and goes. An operation that finds room
// gets the same answer as from a store without a memory limit, which has seen only the operations on
// that key's own buckets.
func TestKeyWithRoomUsesOnlyItsOwnBuckets(t *testing.T) {
	const keys = 4
	var withRoom, withoutRoom, newBesideADebt int // numbers of operations
	rapid.Check(t, func(t *rapid.T) {
		s, plans, now := newStore(1<<20), drawPlans(t), int64(0)
		var references [keys]*store.Store
		for i := range references {
			references[i] = newStore(0)
		}
		for range 50 {
			key := rapid.IntRange(0, keys-1).Draw(t, "key")
			r := drawOperation(t, rapid.SampledFrom(plans).Draw(t, "plan"))
			r.Digest = store.Digest{Hi: uint64(1 + key)}
			reference := references[key]
			now += rapid.SampledFrom([]int64{0, second, hour, day / 2, 2 * day}).Draw(t, "pause")
			s.Sweep(clock.Instant(now))
			reference.Sweep(clock.Instant(now))

			isNew := reference.Stats().Buckets == 0
			isFlooded := rapid.Bool().Draw(t, "flood")
			var got store.Verdict
			if isFlooded {
				s.DuringFlood(r.Digest, func() { got = ask(t, s, r, now) })
			} else {
				got = ask(t, s, r, now)
			}
			if isNew && isFlooded {
				withoutRoom++
				continue
			}
			withRoom++
			if isNew && hasSharedDebt(t, s, r.Rule, now) {
				newBesideADebt++
			}
			if want := ask(t, reference, r, now); got != want {
				t.Fatalf("Decide(%+v) at %d = %+v, want %+v", r, now, got, want)
			}
		}
	})
	all := withRoom + withoutRoom
	t.Logf("%d operations found room, and %d didn't; %d were for a new key with room, beside a shared debt", withRoom, withoutRoom, newBesideADebt)
	if min(withRoom, withoutRoom) < all/10 {
		t.Errorf("%d of %d operations found room, want 10 to 90 %%", withRoom, all)
	}
	if newBesideADebt < all/50 {
		t.Errorf("%d of %d operations were for a new key with room, beside a shared debt; want at least 2 %%", newBesideADebt, all)
	}
}
