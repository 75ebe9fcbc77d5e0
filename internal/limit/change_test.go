package limit

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/size"
)

// shapes are all ways of counting. The laws of Bucket are checked for each pair of them.
func shapes() map[string]Spec {
	all := map[string]Spec{
		"fixed aligned":   {Kind: FixedWindow, Aligned: true},
		"sliding aligned": {Kind: SlidingWindow, Aligned: true},
		"calendar":        {Kind: FixedWindow, Calendar: true, Zone: "Europe/Berlin"},
	}
	for _, kind := range kinds {
		all[fmt.Sprint("kind ", kind)] = Spec{Kind: kind}
	}
	return all
}

// forAllPairs calls check with random numbers for each pair of shapes. The seeds are fixed.
func forAllPairs(t *testing.T, check func(t *testing.T, random *rand.Rand, a, b *Part)) {
	rounds := size.Of[uint64](10, 60, 60)
	for nameA, a := range shapes() {
		for nameB, b := range shapes() {
			t.Run(nameA+" to "+nameB, func(t *testing.T) {
				for seed := range rounds {
					random := rand.New(rand.NewPCG(seed, uint64(a.Kind)<<8|uint64(b.Kind)))
					check(t, random, withNumbers(t, random, a), withNumbers(t, random, b))
				}
			})
		}
	}
}

func withNumbers(t *testing.T, random *rand.Rand, s Spec) *Part {
	periods := []time.Duration{day, day, week, month, time.Hour, 25 * time.Hour}
	if s.Calendar {
		periods = periods[:4]
	}
	s.Per = int64(periods[random.IntN(len(periods))])
	s.Count = 1 + random.Int64N([]int64{3, 30, 1000}[random.IntN(3)])
	if (s.Kind == TokenBucket || s.Kind == LeakyBucket) && random.IntN(2) == 0 {
		s.Burst = 1 + random.Int64N(2*s.Count)
	}
	return newPart(t, s)
}

// randomBucket returns a bucket after some requests. Some buckets have a debt.
func randomBucket(random *rand.Rand, p *Part) (b Bucket, now int64) {
	now = random.Int64N(int64(year))
	for range 1 + random.IntN(4) {
		now += random.Int64N(p.Spec.Per / 2)
		b, _ = b.Take(p, 1+random.Int64N(p.Spec.Burst), at(now))
	}
	if random.IntN(4) == 0 {
		b = b.Settle(p, random.Int64N(3*p.Spec.Burst), Receipt{}, at(now))
	}
	return b, now + random.Int64N(p.Spec.Per/4)
}

// After a change a key waits no longer than until its bucket is full under the old limit, however
// often it asks. It passes when it was told, and each denial keeps that promise.
func TestChangeLocksNobodyOut(t *testing.T) {
	forAllPairs(t, func(t *testing.T, random *rand.Rand, old, changed *Part) {
		b, now := randomBucket(random, old)
		promised, n := max(now, b.FullAt), 1+random.Int64N(changed.Spec.Burst)
		for {
			next, wait := b.Take(changed, n, at(now))
			if wait == 0 {
				if used := next.Used(at(now)); used > changed.Spec.Burst || !next.HasLimit(changed) {
					t.Fatalf("%+v to %+v: passed with %d tokens used", old.Spec, changed.Spec, used)
				}
				return
			}
			if wait > promised-now {
				t.Fatalf("%+v to %+v: %d tokens wait %v, but were promised in %v", old.Spec, changed.Spec, n, time.Duration(wait), time.Duration(promised-now))
			}
			b, promised = next, now+wait
			now += 1 + wait/2 + random.Int64N(wait-wait/2)
		}
	})
}

// No request under a changed limit raises the debt, whether it passes or not.
func TestChangeCreatesNoDebt(t *testing.T) {
	forAllPairs(t, func(t *testing.T, random *rand.Rand, old, changed *Part) {
		b, now := randomBucket(random, old)
		for range 10 {
			debt, p := b.Debt(at(now)), []*Part{old, changed, changed}[random.IntN(3)]
			b, _ = b.Take(p, random.Int64N(1+p.Spec.Burst), at(now))
			if got := b.Debt(at(now)); got > debt {
				t.Fatalf("%+v and %+v: the debt has risen from %d to %d", old.Spec, changed.Spec, debt, got)
			}
			now += random.Int64N(p.Spec.Per / 8)
		}
	})
}

// The cost of a request that the old limit admitted is paid off no later than the old limit would.
func TestSettlementAfterAChange(t *testing.T) {
	forAllPairs(t, func(t *testing.T, random *rand.Rand, old, changed *Part) {
		b, now := randomBucket(random, old)
		if b.IsFull(now) || !old.CanOwe() {
			return
		}
		cost := random.Int64N(2 * old.Spec.Burst)
		unchanged := b.Charge(cost, at(now))
		_, wait := b.Settle(changed, cost, Receipt{Tokens: 1}, at(now)).Take(changed, 1, at(now))
		if most := max(unchanged.FullAt-now, changed.Spec.Per*32/30+int64(time.Hour)); wait > most { // a month has up to 31 days
			t.Fatalf("%+v to %+v: Take() waits %v, want at most %v", old.Spec, changed.Spec, time.Duration(wait), time.Duration(most))
		}
	})
}

// A bucket of 100 an hour has used 5 tokens. A cost of 145 exceeds both that limit and a new one of 10.
func TestWhichLimitGetsADebt(t *testing.T) {
	for name, tt := range map[string]struct {
		per     time.Duration // of the new limit
		receipt Receipt
		debt    int64
		full    time.Duration
	}{
		"the former one, which may have admitted the request": {time.Hour, Receipt{Tokens: 1}, 50, 90 * time.Minute},
		"the new one, if it refills sooner":                   {time.Minute, Receipt{Tokens: 1}, 140, 15 * time.Minute},
		"the new one, if the cost has no receipt":             {time.Hour, Receipt{}, 140, 15 * time.Hour},
	} {
		b, _ := Bucket{}.Take(newPart(t, Spec{Count: 100, Per: int64(time.Hour)}), 5, at(0))
		b = b.Settle(newPart(t, Spec{Count: 10, Per: int64(tt.per)}), 145, tt.receipt, at(0))
		if debt, full := b.Debt(at(0)), time.Duration(b.FullAt); debt != tt.debt || full != tt.full {
			t.Errorf("%s: Settle() leaves a debt of %d, full after %v; want %d and %v", name, debt, full, tt.debt, tt.full)
		}
	}
}

// A change of the count keeps the usage in both directions, even by way of 0.
func TestChangeKeepsTheConsumption(t *testing.T) {
	forAllPairs(t, func(t *testing.T, random *rand.Rand, a, b *Part) {
		parts := []*Part{a, b, newPart(t, Spec{Per: 1})}
		now := at(random.Int64N(int64(year)))
		var bucket Bucket
		used := int64(0)
		for range 20 {
			p, n := parts[random.IntN(3)], random.Int64N(1+a.Spec.Burst/4)
			var wait int64
			bucket, wait = bucket.Take(p, n, now)
			if want := p.Spec.Burst > 0 && used+n <= p.Spec.Burst; (wait == 0) != want {
				t.Fatalf("%+v and %+v: %d tokens after %d under %+v wait %d", a.Spec, b.Spec, n, used, p.Spec, wait)
			}
			if wait == 0 {
				used += n
			}
			if got := bucket.Used(now); got != used {
				t.Fatalf("%+v and %+v: %d tokens used, want %d", a.Spec, b.Spec, got, used)
			}
		}
	})
}

// A greedy client chooses between two limits as it likes. In every interval it gets at most the
// larger burst, and the larger rate. A window adds a second burst at its end, as it does alone.
//
// A window that is tied to the clock ends however short it was. If only such a window's end refills
// in addition to another limit's time, both rates count. TestFullBucketsLetBothRatesPass shows why.
func TestAlternatingLimitsCreateNoTokens(t *testing.T) {
	rate := func(p *Part) float64 { return float64(p.Spec.Count) / float64(shortestWindow(p.Spec)) }
	forAllPairs(t, func(t *testing.T, random *rand.Rand, a, b *Part) {
		burst, mostRate := float64(max(a.Spec.Burst, b.Spec.Burst)), max(rate(a), rate(b))
		if !a.RefillsSteadily() || !b.RefillsSteadily() {
			burst *= 2
		}
		if hasOwnBoundaries(a.Spec, b.Spec) || hasOwnBoundaries(b.Spec, a.Spec) {
			mostRate = rate(a) + rate(b)
		}
		var bucket Bucket
		parts, now := []*Part{a, b}, random.Int64N(int64(year))
		pause := parts[random.IntN(2)].Spec.Per / []int64{1, 3, 20}[random.IntN(3)]
		owed := 0.0 // the most that an interval until now has above the rate
		for range 150 {
			passed := random.Int64N(2 * pause)
			now, owed = now+passed, max(0, owed-mostRate*float64(passed))
			for range 3 {
				p := parts[random.IntN(2)]
				n, _ := bucket.ConvertedTo(p, at(now)).Remaining(p, at(now))
				var wait int64
				if bucket, wait = bucket.Take(p, max(1, n), at(now)); wait == 0 {
					owed += float64(max(1, n))
				}
			}
			if owed > burst+0.001 {
				t.Fatalf("%+v and %+v: %.1f tokens above the rate, at most %.0f", a.Spec, b.Spec, owed, burst)
			}
		}
	})
}

// A client uses a token bucket during the day, and a calendar window in the last second. It gets
// both rates, although the limit changes only while the bucket is full. No conversion can prevent
// that: a full bucket isn't stored, so each limit sees a new key. Remembering it would deny a key
// that has used nothing.
func TestFullBucketsLetBothRatesPass(t *testing.T) {
	steady := newPart(t, Spec{Kind: TokenBucket, Count: 100, Per: int64(day)})
	daily := newPart(t, Spec{Kind: FixedWindow, Calendar: true, Count: 100, Per: int64(day)})
	midnight := int64(day) - epoch%int64(day)
	day1, _ := Bucket{}.Take(steady, 99, at(midnight))
	midnight += int64(day)
	lastSecond := midnight - int64(time.Second)
	night, wait := day1.Take(daily, 100, at(lastSecond))
	if !day1.IsFull(lastSecond) || wait > 0 || !night.IsFull(midnight) {
		t.Errorf("199 tokens in a day leave %+v and %+v, and wait %v", day1.State, night.State, time.Duration(wait))
	}
}

func shortestWindow(s Spec) int64 {
	switch {
	case s.Calendar && s.Per == int64(month):
		return int64(28*day - time.Hour)
	case s.Calendar:
		return s.Per - int64(time.Hour)
	}
	return s.Per
}

// hasOwnBoundaries reports whether the windows of a end at times of the clock that b doesn't share.
func hasOwnBoundaries(a, b Spec) bool {
	a.Count, a.Burst = b.Count, b.Burst
	return (a.Aligned || a.Calendar) && a != b
}

// A window ends one period after its beginning, even if the period has changed since.
func TestChangedPeriod(t *testing.T) {
	const second = int64(time.Second)
	for _, c := range []struct {
		kind      Kind
		per, want int64
	}{
		{FixedWindow, 8 * second, 7 * second},
		{FixedWindow, 3 * second, 2 * second},
		{FixedWindow, second, 0},
		{SlidingLog, 8 * second, 7 * second},
		{SlidingLog, 3 * second, 2 * second},
		{SlidingWindow, 8 * second, 7*second + 1},
	} {
		old, changed := newPart(t, Spec{Kind: c.kind, Count: 10, Per: 5 * second}), newPart(t, Spec{Kind: c.kind, Count: 10, Per: c.per})
		b, _ := Bucket{}.Take(old, 1, at(0))
		if _, reset := b.ConvertedTo(changed, at(second)).Remaining(changed, at(second)); reset != c.want {
			t.Errorf("%+v: Left() reports full after %v, want %v", c, time.Duration(reset), time.Duration(c.want))
		}
	}
}

// A cost that the admitting limit can hold is charged in full, whichever limit the bucket has moved
// to.
func TestSettlementIsChargedInFull(t *testing.T) {
	forAllPairs(t, func(t *testing.T, random *rand.Rand, small, large *Part) {
		if !large.CanOwe() {
			return
		}
		spec := large.Spec
		spec.Count, spec.Burst = 1e7, 1e7
		large = newPart(t, spec)
		b, now := randomBucket(random, small)
		for _, cost := range []int64{5e4, 5e6, 2e7} {
			got := b.Settle(large, cost, Receipt{Tokens: 1}, at(now)).Used(at(now))
			if want := b.ConvertedTo(large, at(now)).Used(at(now)) + cost; got < want {
				t.Fatalf("%+v and %+v: %d tokens used, want %d", small.Spec, large.Spec, got, want)
			}
		}
	})
}
