package middleware

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// decide decides the parts, up to the first denial. First come the questions that need no refund if
// another limit denies the request. Last come the limits under which the request waits.
func (req *Request[R]) decide() error {
	for _, step := range []func() error{req.chargeIncurred, req.decideLastDenied, req.peekAndAcquire, req.take, req.waitForTokens} {
		if err := step(); err != nil {
			return err
		}
		if req.isDenied() {
			break
		}
	}
	req.recordDenials()
	return nil
}

// peekAndAcquire decides the penalties, the limits with PeekFirst and the limits on running
// requests.
func (req *Request[R]) peekAndAcquire() error {
	for _, p := range req.Parts {
		var err error
		switch {
		case p.Decided:
		case p.Limit.IsPenalty:
			err = p.record(req.service.limiter.Peek(req.Context, p.Rule, p.Key, 1))
		case p.Limit.PeekFirst:
			err = p.record(req.peek(p))
		case isConcurrent(p.Rule):
			err = p.record(req.acquire(p))
		}
		if err != nil || p.IsDenied() {
			return err
		}
	}
	return nil
}

// precedesTake reports whether peekAndAcquire decides p.
func (p *Part[R]) precedesTake() bool {
	return p.Limit.IsPenalty || p.Limit.PeekFirst || isConcurrent(p.Rule)
}

// peek reports whether a token is left for p, and charges none.
func (req *Request[R]) peek(p *Part[R]) (bucket.Decision, error) {
	limiter := req.service.limiter
	d, err := limiter.Peek(req.Context, p.Rule, p.Key, 1)
	if err != nil || d.Allowed || len(p.Rule.Penalties()) == 0 {
		return d, err
	}
	// Only the denial of a Take counts for the penalties of the rule.
	d, err = limiter.Take(req.Context, p.Rule, p.Key, 1)
	if err == nil && d.Allowed { // a token has come back between the two calls
		_ = limiter.Refund(req.Context, d.Receipt) // the limiter keeps trying, and counts a failure
		d.Receipt = bucket.Receipt{}
	}
	return d, err
}

// take decides the remaining parts that don't wait, all or nothing.
func (req *Request[R]) take() error {
	var parts []*Part[R]
	for _, p := range req.Parts {
		if !p.Decided && !p.precedesTake() && p.Limit.Wait == nil {
			parts = append(parts, p)
		}
	}
	switch len(parts) {
	case 0:
		return nil
	case 1:
		p := parts[0]
		return p.record(req.service.limiter.Take(req.Context, p.Rule, p.Key, p.tokens))
	}
	charges := make([]bucket.Charge, len(parts))
	for i, p := range parts {
		charges[i] = bucket.Charge{Rule: p.Rule, Key: p.Key, Tokens: p.tokens}
	}
	decisions, err := req.service.limiter.TakeAll(req.Context, charges)
	if err != nil {
		return err
	}
	if len(decisions) != len(parts) {
		return fmt.Errorf("TakeAll returned %d decisions for %d charges", len(decisions), len(parts))
	}
	for i, p := range parts {
		p.Decision, p.Decided = decisions[i], !decisions[i].Skipped
	}
	return nil
}

// waitForTokens decides the parts that wait.
func (req *Request[R]) waitForTokens() error {
	for _, p := range req.Parts {
		if p.Decided {
			continue
		}
		req.hasQueued = true
		err := p.record(p.Limit.Wait(req.Context, p.Rule, p.Key, p.tokens))
		if err != nil || p.IsDenied() {
			return err
		}
	}
	return nil
}

// record stores the result of a question to the limiter, and returns its error.
func (p *Part[R]) record(d bucket.Decision, err error) error {
	if err == nil {
		p.Decision, p.Decided = d, true
	}
	return err
}

func (req *Request[R]) isDenied() bool { return slices.ContainsFunc(req.Parts, (*Part[R]).IsDenied) }

// Delay returns the time until the turn of the request under all leaky buckets, counted from the
// decision.
func (req *Request[R]) Delay() (delay time.Duration) {
	for _, p := range req.Parts {
		delay = max(delay, req.delayOf(p))
	}
	return delay
}

// delayOf returns the time until the turn of p. A rule that isn't enforced delays nobody.
func (req *Request[R]) delayOf(p *Part[R]) time.Duration {
	if p.Decision.Delay == 0 || p.Limit.Wait != nil {
		return 0
	}
	if req.InForce(p).Mode() != bucket.Enforce {
		return 0
	}
	return p.Decision.Delay
}

// denyDelayed denies the parts whose turn isn't now.
func (req *Request[R]) denyDelayed() {
	for _, p := range req.Parts {
		if delay := req.delayOf(p); delay > 0 {
			d := &p.Decision
			d.Allowed, d.Reason, d.RetryAfter, d.Delay, d.Remaining = false, bucket.ByLimit, delay, 0, 0
		}
	}
}

// waitForTurn waits for the turn of the request, if that is the task of this package. It returns an
// error if the context ends earlier, and returns at once if the deadline is too early.
func (req *Request[R]) waitForTurn() error {
	if req.waiter == NobodyWaits {
		req.denyDelayed()
	}
	delay := req.Delay()
	if delay == 0 || req.waiter == CallerWaits {
		return nil
	}
	if deadline, ok := req.Deadline(); ok && time.Until(deadline) < delay {
		return context.DeadlineExceeded
	}
	req.hasQueued = true
	return sleep(req, delay)
}

// sleep waits for d, or returns the error of ctx.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
