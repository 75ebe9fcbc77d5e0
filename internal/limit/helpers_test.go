package limit

import (
	"math"
	"time"

	"pgregory.net/rapid"
)

const never = math.MaxInt64

// epoch is the time on the wall when the store's clock shows 0.
const epoch = 1_790_000_000_123_456_789

func at(now int64) Time { return Time{Now: now, Wall: epoch + now} }

// newPart returns a limit. Burst is Count if the Spec has none.
func newPart(t interface{ Fatal(...any) }, s Spec) *Part {
	if s.Burst == 0 {
		s.Burst = s.Count
	}
	r, err := NewRule([]Part{{ID: 1, Spec: s}}, 0)
	if err != nil {
		t.Fatal(err)
	}
	return &r.Parts[0]
}

// kinds are the algorithms that the property tests draw.
var kinds = []Kind{TokenBucket, LeakyBucket, FixedWindow, SlidingWindow, SlidingLog}

// drawPart draws a limit of any algorithm, with small numbers, large numbers and primes.
func drawPart(t *rapid.T) *Part {
	return drawPartOf(t, rapid.SampledFrom(kinds).Draw(t, "kind"))
}

func drawPartOf(t *rapid.T, kind Kind) *Part {
	s := Spec{
		Kind:  kind,
		Count: rapid.OneOf(rapid.Int64Range(1, 20), rapid.Int64Range(1, math.MaxUint32)).Draw(t, "count"),
		Per: rapid.OneOf(
			rapid.Int64Range(1, 50),
			rapid.SampledFrom([]int64{1009, int64(time.Second), int64(time.Hour), int64(month)}),
		).Draw(t, "per"),
	}
	switch kind {
	case TokenBucket, LeakyBucket:
		s.Burst = rapid.OneOf(rapid.Just(s.Count), rapid.Int64Range(1, 30)).Draw(t, "burst")
	case SlidingLog:
		s.Count = min(s.Count, maxLogLen)
	case SlidingWindow:
		s.Aligned = rapid.Bool().Draw(t, "aligned")
	case FixedWindow:
		s.Calendar = rapid.Bool().Draw(t, "calendar")
		s.Aligned = !s.Calendar && rapid.Bool().Draw(t, "aligned")
		if s.Calendar {
			s.Per = int64(rapid.SampledFrom([]time.Duration{day, week, month, year}).Draw(t, "unit"))
			s.Zone = rapid.SampledFrom([]string{"", "Europe/Berlin", "America/St_Johns"}).Draw(t, "zone")
			if s.Per == int64(month) {
				s.FirstDay = rapid.Uint8Range(0, 31).Draw(t, "first day")
			}
		}
	}
	return newPart(t, s)
}

// drawTokens draws the cost of a request, up to the capacity.
func drawTokens(t *rapid.T, p *Part) int64 {
	most := p.Spec.Burst
	return rapid.OneOf(rapid.Just(int64(1)), rapid.Int64Range(0, min(most, 5)), rapid.Int64Range(0, most)).Draw(t, "tokens")
}

// drawDebt draws a cost that may be far above the capacity.
func drawDebt(t *rapid.T, p *Part) int64 {
	return rapid.Int64Range(0, 5*p.Spec.Burst).Draw(t, "tokens")
}

// drawPause draws a time of the same order as the limit's period.
func drawPause(t *rapid.T, p *Part) int64 {
	per, count := p.Spec.Per, p.Spec.Count
	return rapid.OneOf(
		rapid.Just(int64(0)),
		rapid.Int64Range(0, 3),
		rapid.Int64Range(0, max(1, per/count)),
		rapid.Int64Range(0, per),
		rapid.Int64Range(0, 3*per),
	).Draw(t, "pause")
}

// drawState draws the state of a bucket after some requests, charges and refunds.
func drawState(t *rapid.T, p *Part) (s State, now int64) {
	now = rapid.Int64Range(0, 1<<40).Draw(t, "start")
	for range rapid.IntRange(0, 12).Draw(t, "requests") {
		switch rapid.IntRange(0, 5).Draw(t, "operation") {
		case 0:
			s = p.Charge(s, drawDebt(t, p), at(now))
		case 1:
			n := drawTokens(t, p)
			s = p.Refund(s, n, Receipt{Tokens: n, Age: time.Duration(drawPause(t, p))}, at(now))
		default:
			s, _ = p.Take(s, drawTokens(t, p), at(now))
		}
		now += drawPause(t, p)
	}
	return s, now
}

// Left is Bucket.Remaining for a state under p.
func (p *Part) Left(s State, t Time) (remaining, reset int64) { return Bucket{p, s}.Remaining(p, t) }
