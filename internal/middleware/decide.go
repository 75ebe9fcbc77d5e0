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
func (q *Request[R]) decide() error {
	for _, step := range []func() error{q.chargeArisen, q.decideLastDenied, q.peekAndAcquire, q.take, q.waitForTokens} {
		if err := step(); err != nil {
			return err
		}
		if q.isDenied() {
			break
		}
	}
	q.recordDenials()
	return nil
}

// peekAndAcquire decides the penalties, the limits with PeekFirst and the limits on running
// requests.
func (q *Request[R]) peekAndAcquire() error {
	for _, p := range q.Parts {
		var err error
		switch {
		case p.Decided:
		case p.Limit.IsPenalty:
			err = p.record(q.service.limiter.Peek(q.Context, p.Rule, p.Key, 1))
		case p.Limit.PeekFirst:
			err = p.record(q.peek(p))
		case isConcurrent(p.Rule):
			err = p.record(q.acquire(p))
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
func (q *Request[R]) peek(p *Part[R]) (bucket.Decision, error) {
	limiter := q.service.limiter
	d, err := limiter.Peek(q.Context, p.Rule, p.Key, 1)
	if err != nil || d.Allowed || len(p.Rule.Penalties()) == 0 {
		return d, err
	}
	// Only the denial of a Take counts for the penalties of the rule.
	d, err = limiter.Take(q.Context, p.Rule, p.Key, 1)
	if err == nil && d.Allowed { // a token has come back between the two calls
		_ = limiter.Refund(q.Context, d.Receipt) // the limiter keeps trying, and counts a failure
		d.Receipt = bucket.Receipt{}
	}
	return d, err
}

// take decides the remaining parts that don't wait, all or nothing.
func (q *Request[R]) take() error {
	var parts []*Part[R]
	for _, p := range q.Parts {
		if !p.Decided && !p.precedesTake() && p.Limit.Wait == nil {
			parts = append(parts, p)
		}
	}
	switch len(parts) {
	case 0:
		return nil
	case 1:
		p := parts[0]
		return p.record(q.service.limiter.Take(q.Context, p.Rule, p.Key, p.tokens))
	}
	charges := make([]bucket.Charge, len(parts))
	for i, p := range parts {
		charges[i] = bucket.Charge{Rule: p.Rule, Key: p.Key, Tokens: p.tokens}
	}
	decisions, err := q.service.limiter.TakeAll(q.Context, charges)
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
func (q *Request[R]) waitForTokens() error {
	for _, p := range q.Parts {
		if p.Decided {
			continue
		}
		q.hasQueued = true
		err := p.record(p.Limit.Wait(q.Context, p.Rule, p.Key, p.tokens))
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

func (q *Request[R]) isDenied() bool { return slices.ContainsFunc(q.Parts, (*Part[R]).IsDenied) }

// Delay returns the time until the turn of the request under all leaky buckets, counted from the
// decision.
func (q *Request[R]) Delay() (delay time.Duration) {
	for _, p := range q.Parts {
		delay = max(delay, q.delayOf(p))
	}
	return delay
}

// delayOf returns the time until the turn of p. A rule that isn't enforced delays nobody.
func (q *Request[R]) delayOf(p *Part[R]) time.Duration {
	if p.Decision.Delay == 0 || p.Limit.Wait != nil {
		return 0
	}
	if q.InForce(p).Mode() != bucket.Enforce {
		return 0
	}
	return p.Decision.Delay
}

// denyDelayed denies the parts whose turn isn't now.
func (q *Request[R]) denyDelayed() {
	for _, p := range q.Parts {
		if delay := q.delayOf(p); delay > 0 {
			d := &p.Decision
			d.Allowed, d.Reason, d.RetryAfter, d.Delay, d.Remaining = false, bucket.ByLimit, delay, 0, 0
		}
	}
}

// waitForTurn waits for the turn of the request, if that is the task of this package. It returns an
// error if the context ends earlier, and returns at once if the deadline is too early.
func (q *Request[R]) waitForTurn() error {
	if q.waiter == NobodyWaits {
		q.denyDelayed()
	}
	delay := q.Delay()
	if delay == 0 || q.waiter == CallerWaits {
		return nil
	}
	if deadline, ok := q.Deadline(); ok && time.Until(deadline) < delay {
		return context.DeadlineExceeded
	}
	q.hasQueued = true
	return sleep(q, delay)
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
