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

// denial describes the denial of req, and counts it under the penalties.
func (req *Request[R]) denial() *Denial {
	d := &Denial{Index: slices.IndexFunc(req.Parts, (*Part[R]).IsDenied), Undecided: true}
	for i, p := range req.Parts {
		if !p.IsDenied() {
			continue
		}
		if p.Decision.RetryAfter > req.Parts[d.Index].Decision.RetryAfter {
			d.Index = i
		}
		d.Violated = append(d.Violated, p.Decision.Limit.String())
		d.Undecided = d.Undecided && req.failedClosed(p)
	}
	longest := req.Parts[d.Index]
	d.Penalized = longest.Limit.IsPenalty || longest.Decision.Reason == bucket.ByPenalty
	isTooCostly := longest.Decision.RetryAfter == bucket.Never && longest.Decision.Limit.Capacity() > 0
	d.Impossible = isTooCostly && !d.Undecided
	if !d.Penalized && !d.Undecided {
		longest.Decision.RetryAfter = max(longest.Decision.RetryAfter, req.chargePenalties())
	}
	return d
}

// failedClosed reports whether the failure policy Deny has denied p.
func (req *Request[R]) failedClosed(p *Part[R]) bool {
	return p.Decision.Reason == bucket.ByPolicy && req.InForce(p).FailurePolicy() == bucket.Deny
}

// markDenied tells the requests around req that req doesn't go on. The request around a denied message
// was not denied, and stays charged.
func (req *Request[R]) markDenied() {
	if req.IsMessage {
		return
	}
	for ; req != nil; req = req.outer {
		req.deniedInside.Store(true)
	}
}

// chargePenalties counts a denial under the penalties of req and of the requests around req. It returns
// the time for which they now deny the client.
func (req *Request[R]) chargePenalties() time.Duration {
	var calls []func()
	waits := []time.Duration{0}
	for o := req; o != nil; o = o.outer {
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

func (req *Request[R]) chargePenalty(p *Part[R]) (wait time.Duration) {
	ctx := context.WithoutCancel(req.Context)
	d, err := req.service.limiter.Take(ctx, p.Rule, p.Key, 1)
	if err != nil {
		req.service.WarnOnce(req, "a denial is not counted", p.Rule.Name(), "error", err)
		return 0
	}
	if tookLastToken := d.Allowed && d.Remaining == 0 && !d.Degraded; tookLastToken {
		d, err = req.service.limiter.Peek(ctx, p.Rule, p.Key, 1)
	}
	if err != nil || d.Allowed {
		return 0
	}
	return d.RetryAfter
}
