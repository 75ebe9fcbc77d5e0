package judge

import (
	"cmp"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

const (
	// maxReportDelay is the longest time until a report arrives at an owner that can be reached.
	maxReportDelay = time.Second
	// maxTravelDelay is the longest time for which a bucket is on its way between owners, and doesn't
	// refill. In a rolling restart of five replicas a bucket moves up to ten times.
	maxTravelDelay = 200 * time.Millisecond
)

// judgeEarly checks that each denial of an owner has a reason. The table permits early denials only
// by degraded decisions and by what is charged for them afterwards; see charges.
func (v *Verdict) judgeEarly(k key) {
	charges := k.charges()
	slices.SortFunc(charges, func(a, b Span) int { return cmp.Compare(b.To, a.To) })
	var travel time.Duration
	for _, f := range k.run.Faults {
		travel += maxTravelDelay + stalled(f.Span, k.starved)
	}
	var most int64
	var worst Request
	for _, r := range k.where(func(r Request) bool { return r.Outcome == Denied && !r.Degraded }) {
		if n := left(r.Span, charges, k.limit, travel); n > most {
			most, worst = n, r
		}
	}
	v.Early += most // a lost token counts once, however many requests it denies
	if most > 0 {
		v.report(k, Span{k.requests[0].From, worst.To}, "denied although %d tokens were left", most)
	}
}

// charges returns a span for each token that may have been charged within that span.
func (k key) charges() (charges []Span) {
	owed := make([]int64, len(k.silences))
	for _, r := range k.requests {
		if r.Outcome == Denied && !r.Degraded {
			continue
		}
		if !r.Degraded {
			charges = append(charges, r.Span)
			if k.inFlightInCrash(r) {
				charges = append(charges, r.Span)
			}
			continue
		}
		tokens := int64(1) // by an owner that gets the request late
		if r.Outcome != Denied {
			tokens++ // by a report
		}
		late := Span{r.From, r.To + maxReportDelay}
		if i := slices.IndexFunc(k.silences, r.touches); i >= 0 {
			late.To = max(r.To, k.silences[i].To) + maxReportDelay
			tokens = min(tokens, (1+promise.MaxDebt)*k.limit.Capacity()-owed[i])
			owed[i] += tokens
		}
		for range tokens {
			charges = append(charges, late)
		}
	}
	return charges
}

func (k key) inFlightInCrash(r Request) bool {
	return slices.ContainsFunc(k.run.Faults, func(f Fault) bool {
		return f.Situation == promise.Crash && r.touches(Span{f.From, f.From + maxMessageDelay})
	})
}

// left returns the fewest tokens that the bucket can have had at a denial. charges are sorted, the
// latest first.
//
// A denial is right if burst + rate·t tokens were charged in the last time t, for some t.
func left(denial Span, charges []Span, l bucket.Limit, travel time.Duration) int64 {
	per := int64(l.Per) // the unit of this function is 1/per tokens
	least, unused := l.Capacity()*per, l.Capacity()*per
	for _, c := range charges {
		if c.From > denial.To {
			continue
		}
		unused -= per
		least = min(least, unused+int64(max(0, denial.From-c.To-travel))*l.Count)
		if least < per {
			return 0
		}
	}
	return least / per
}
