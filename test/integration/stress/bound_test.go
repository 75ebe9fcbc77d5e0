package stress_test

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// clockError bounds the difference between the test's clock and that of a node.
const clockError = 50 * time.Microsecond

// span is a part of a key's history. It counts only the calls that lie wholly inside it, so slow
// calls make no test fail.
type span struct {
	from, to time.Time
	isSteady bool // no partition has moved so far
}

// judge returns an error if the requests of some span have kept more tokens than the limit allows.
// No partition moved before steadyUntil.
func (k *key) judge(steadyUntil time.Time) error {
	slices.SortFunc(k.admissions, func(a, b admission) int { return a.began.Compare(b.began) })
	var earlier []admission // began before the span, and have a refund that can affect it
	for i, first := range k.admissions {
		from := first.began.Add(-clockError)
		earlier = slices.DeleteFunc(earlier, func(a admission) bool { return k.refundMattersUntil(a).Before(from) })

		// Any excess shows within a few periods.
		following := k.admissions[i:min(len(k.admissions), i+8*int(k.limit.Count))]
		following = slices.SortedFunc(slices.Values(following), func(a, b admission) int { return a.ended.Compare(b.ended) })
		var kept int64
		for _, last := range following {
			kept += last.kept
			to := last.ended.Add(clockError)
			s := span{from, to, to.Before(steadyUntil)}
			if most := k.mostTokens(s) + k.freedTokens(earlier, s); float64(kept) > most {
				return fmt.Errorf("%d tokens passed within %v (steady: %t), want at most %.1f", kept, to.Sub(from), s.isSteady, most)
			}
		}
		if first.refund.tokens > 0 {
			earlier = append(earlier, first)
		}
	}
	return nil
}

// mostTokens returns how many tokens the limit allows in a span.
func (k *key) mostTokens(s span) float64 {
	count, per := float64(k.limit.Count), k.limit.Per
	periods := k.periods(s.to.Sub(s.from))
	switch {
	case k.refillsSteadily():
		return count + count*periods
	case k.limit.Algorithm == bucket.SlidingWindow:
		// The previous window fades as fast as a token bucket refills, and its share is rounded down.
		most := math.Ceil(count + count*periods)
		if k.limit.Aligned && !s.isSteady {
			most++ // a window that has moved is rounded once more when it returns to the clock's grid
		}
		return most
	case k.limit.Algorithm == bucket.SlidingLog:
		return count * (math.Floor(periods) + 1)
	case k.limit.Aligned:
		windows := 1 + s.to.UnixNano()/int64(per) - s.from.UnixNano()/int64(per)
		if !s.isSteady {
			windows++ // an earlier window that moves ends later, by its time on the way
		}
		return count * float64(windows)
	}
	return count * (math.Floor(periods) + 2)
}

// freedTokens returns how many of a span's tokens the refunds of earlier charges may have freed, by
// docs/internals/bounds.md. A refund of a charge within the span needs no allowance: whichever
// tokens it frees, the span has paid for as many.
func (k *key) freedTokens(earlier []admission, s span) (tokens float64) {
	for _, a := range earlier {
		if a.refund.began.Before(s.to) {
			tokens += k.freedBy(a, s.isSteady)
		}
	}
	return tokens
}

// freedBy returns how many tokens of later requests the refund of a may free.
func (k *key) freedBy(a admission, isSteady bool) float64 {
	refunded, age := float64(a.refund.tokens), k.periods(a.leastAge())
	switch {
	case age >= k.lifetime():
		return 0
	case k.refillsSteadily():
		// The bucket doesn't know whose tokens have come back, so it goes by the age alone.
		return min(refunded, float64(a.kept+a.refund.tokens)*(1-age))
	case k.limit.Algorithm == bucket.SlidingLog:
		return refunded // the log removes the tokens nearest to the charge's date
	case isSteady && k.periods(a.way()) < safeWay:
		return 0
	}
	return refunded
}

// safeWay is the way, in periods, below which a refund stays in the window of its charge.
const safeWay = 1.0 / 3

// lifetime returns the age, in periods, from which the refund of a charge returns nothing.
func (k *key) lifetime() float64 {
	const redating = 0.001 // a window takes a charge from its first half for this much younger
	switch k.limit.Algorithm {
	case bucket.FixedWindow:
		return 1 + redating
	case bucket.SlidingWindow:
		return 2 + redating
	}
	return 1
}

// refundMattersUntil returns the last beginning of a span that the refund of a can affect.
func (k *key) refundMattersUntil(a admission) time.Time {
	if k.refillsSteadily() || k.limit.Algorithm == bucket.SlidingLog {
		return a.refund.ended
	}
	// A refund in the wrong window can free the tokens of a running request. The refund of that
	// request then frees later tokens, although it finds the right window.
	return a.refund.ended.Add(2 * k.limit.Per)
}

func (k *key) periods(d time.Duration) float64 { return float64(d) / float64(k.limit.Per) }

func (k *key) refillsSteadily() bool {
	return k.limit.Algorithm == bucket.TokenBucket || k.limit.Algorithm == bucket.LeakyBucket
}
