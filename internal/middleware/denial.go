package middleware

import (
	"context"
	"slices"
	"time"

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
	d := &Denial{Place: -1, Undecided: true}
	var longest time.Duration
	for i := range q.Parts {
		p := &q.Parts[i]
		if !p.IsDenied() {
			continue
		}
		if d.Place < 0 || p.Decision.RetryAfter > longest {
			d.Place, longest = i, p.Decision.RetryAfter
		}
		d.Violated = append(d.Violated, p.Decision.Limit.String())
		d.Undecided = d.Undecided && p.Decision.Degraded && q.service.InForce(p.Rule).FailurePolicy() == bucket.Deny
	}
	p := &q.Parts[d.Place]
	rule, l := q.service.InForce(p.Rule), p.Decision.Limit
	d.Penalized = p.Limit.IsPenalty || slices.Contains(rule.Penalties(), l) && !slices.Contains(rule.Limits(), l)
	d.Impossible = !d.Undecided && longest == bucket.Never && l.Capacity() > 0
	q.countDenial(!d.Penalized && !d.Undecided)
	return d
}

// countDenial tells all limits around the request about a denial, and charges their penalties. The
// request around a denied message was not denied, and stays charged.
func (q *Request[R]) countDenial(penalties bool) {
	isInside := !q.IsMessage
	for ; q != nil; q = q.outer {
		if isInside {
			q.deniedInside.Store(true)
		}
		for i := range q.Parts {
			if p := &q.Parts[i]; p.Limit.IsPenalty && penalties {
				_, err := q.service.limiter.Take(context.WithoutCancel(q.Context), p.Rule, p.Key, 1)
				if err != nil {
					q.service.report(q, "a denial is not counted", p.Rule.Name(), err)
				}
			}
		}
	}
}
