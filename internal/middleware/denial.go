package middleware

import (
	"context"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// Denial says why limits have denied a request.
type Denial struct {
	Index      int      // of the denial with the longest RetryAfter among the Parts
	Violated   []string // the names of all limits that have denied the request
	Penalized  bool     // too many denials before are the reason
	Undecided  bool     // no owner has answered, and the failure policies are Deny
	Impossible bool     // the request costs more than the limit ever allows
}

// denial describes the denial of q, and counts it under the penalties.
func (q *Request[R]) denial() *Denial {
	d := &Denial{Index: slices.IndexFunc(q.Parts, (*Part[R]).IsDenied), Undecided: true}
	for i, p := range q.Parts {
		if !p.IsDenied() {
			continue
		}
		if p.Decision.RetryAfter > q.Parts[d.Index].Decision.RetryAfter {
			d.Index = i
		}
		d.Violated = append(d.Violated, p.Decision.Limit.String())
		d.Undecided = d.Undecided && q.failedClosed(p)
	}
	longest := q.Parts[d.Index]
	d.Penalized = longest.Limit.IsPenalty || longest.Decision.Reason == bucket.ByPenalty
	isTooCostly := longest.Decision.RetryAfter == bucket.Never && longest.Decision.Limit.Capacity() > 0
	d.Impossible = isTooCostly && !d.Undecided
	if !d.Penalized && !d.Undecided {
		longest.Decision.RetryAfter = max(longest.Decision.RetryAfter, q.chargePenalties())
	}
	return d
}

// failedClosed reports whether the failure policy Deny has denied p.
func (q *Request[R]) failedClosed(p *Part[R]) bool {
	return p.Decision.Reason == bucket.ByPolicy && q.InForce(p).FailurePolicy() == bucket.Deny
}

// markDenied tells the requests around q that q doesn't go on. The request around a denied message
// was not denied, and stays charged.
func (q *Request[R]) markDenied() {
	if q.IsMessage {
		return
	}
	for ; q != nil; q = q.outer {
		q.deniedInside.Store(true)
	}
}

// chargePenalties counts a denial under the penalties of q and of the requests around q. It returns
// the time for which they now deny the client.
func (q *Request[R]) chargePenalties() time.Duration {
	var calls []func()
	waits := []time.Duration{0}
	for o := q; o != nil; o = o.outer {
		for _, p := range o.Parts {
			if p.Limit.IsPenalty {
				i := len(waits)
				waits = append(waits, 0)
				calls = append(calls, func() { waits[i] = o.chargePenalty(p) })
			}
		}
	}
	inParallel(calls)
	return slices.Max(waits)
}

func (q *Request[R]) chargePenalty(p *Part[R]) (wait time.Duration) {
	ctx := context.WithoutCancel(q.Context)
	d, err := q.service.limiter.Take(ctx, p.Rule, p.Key, 1)
	if err != nil {
		q.service.Report(q, "a denial is not counted", p.Rule.Name(), "error", err)
		return 0
	}
	if tookLastToken := d.Allowed && d.Remaining == 0 && !d.Degraded; tookLastToken {
		d, err = q.service.limiter.Peek(ctx, p.Rule, p.Key, 1)
	}
	if err != nil || d.Allowed {
		return 0
	}
	return d.RetryAfter
}
