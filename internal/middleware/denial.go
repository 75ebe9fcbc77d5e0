package middleware

import (
	"context"
	"slices"

	"github.com/shoal-dev/shoal/bucket"
)

// Denial says why limits have denied a request.
type Denial struct {
	Place      int      // of the denial with the longest RetryAfter among the Parts
	Violated   []string // the names of all limits that have denied the request
	Penalized  bool     // too many denials before are the reason
	Undecided  bool     // no owner has answered, and the failure policies are Deny
	Impossible bool     // the request costs more than the limit ever allows
}

// denial describes the denial of q, and counts it under the penalties.
func (q *Request[R]) denial() *Denial {
	d := &Denial{Place: slices.IndexFunc(q.Parts, (*Part[R]).IsDenied), Undecided: true}
	for i, p := range q.Parts {
		if !p.IsDenied() {
			continue
		}
		if p.Decision.RetryAfter > q.Parts[d.Place].Decision.RetryAfter {
			d.Place = i
		}
		d.Violated = append(d.Violated, p.Decision.Limit.String())
		d.Undecided = d.Undecided && q.failedClosed(p)
	}
	longest := q.Parts[d.Place]
	d.Penalized = longest.Limit.IsPenalty || longest.Decision.Reason == bucket.ByPenalty
	isTooCostly := longest.Decision.RetryAfter == bucket.Never && longest.Decision.Limit.Capacity() > 0
	d.Impossible = isTooCostly && !d.Undecided
	if !d.Penalized && !d.Undecided {
		q.chargePenalties()
	}
	return d
}

// failedClosed reports whether the failure policy Deny has denied p.
func (q *Request[R]) failedClosed(p *Part[R]) bool {
	return p.Decision.Reason == bucket.ByPolicy && q.InForce(p).FailurePolicy() == bucket.Deny
}

// markDenied tells the requests around q that q doesn't go on. The request around a denied message was
// not denied, and stays charged.
func (q *Request[R]) markDenied() {
	if q.IsMessage {
		return
	}
	for ; q != nil; q = q.outer {
		q.deniedInside.Store(true)
	}
}

// chargePenalties counts a denial under the penalties of q and of the requests around q.
func (q *Request[R]) chargePenalties() {
	var calls []func()
	for o := q; o != nil; o = o.outer {
		for _, p := range o.Parts {
			if !p.Limit.IsPenalty {
				continue
			}
			calls = append(calls, func() {
				if _, err := o.service.limiter.Take(context.WithoutCancel(o.Context), p.Rule, p.Key, 1); err != nil {
					o.service.Report(o, "a denial is not counted", p.Rule.Name(), "error", err)
				}
			})
		}
	}
	inParallel(calls)
}
