package middleware

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// Request is a request on its way through the limits of one middleware. A Request is also the context
// for the handler, so that the handler and the middlewares inside find the Request.
type Request[R any] struct {
	context.Context           // of the client's request
	Parts           []Part[R] // the charges
	// IsMessage marks a message within an admitted request. The message has charges of its own, even
	// if a middleware around the message has the same limit.
	IsMessage bool

	deniedInside atomic.Bool // a limit inside of the handler has denied the request
	service      *Service
	limits       []Limit[R]
	outer        *Request[R]           // of the next middleware around this one, or nil
	one          [1]Part[R]            // the space of Parts in the usual case
	cost         atomic.Pointer[int64] // set by SetCost, or nil
}

// Part is a charge under one limit, with its decision.
type Part[R any] struct {
	Limit    *Limit[R]
	Place    int // of Limit in the list given to Admit
	Rule     *bucket.Rule
	Key      string // may be a credential
	Decision bucket.Decision
	Decided  bool // Decision is valid
	running  bool // the true cost is unknown, and denied requests may wait for it
	tokens   int64
	settled  *bucket.Decision // after the true cost was charged, or nil
	release  func()           // frees the slot, or nil
}

// requestKey is the key of a Request in its own context.
type requestKey[R any] struct{}

// Value implements context.Context.
func (q *Request[R]) Value(key any) any {
	if _, ok := key.(requestKey[R]); ok {
		return q
	}
	return q.Context.Value(key)
}

// String keeps the keys out of a log that prints the context.
func (q *Request[R]) String() string { return fmt.Sprintf("%v with limits", q.Context) }

// From returns the innermost Request with limits for a context, or nil.
func From[R any](ctx context.Context) *Request[R] {
	q, _ := ctx.Value(requestKey[R]{}).(*Request[R])
	return q
}

// Admit charges the request r under the limits, or under none of them. If the result is nil and nil,
// the request may go on; the caller must call Release at the end. The error is a [*RequestError] if r
// can't be charged, or else the reason why there is no decision.
//
// ctx is the context of the client's request. The context of r must be q, so that key functions find the log.
func (q *Request[R]) Admit(ctx context.Context, s *Service, limits []Limit[R], r R) (*Denial, error) {
	q.Context, q.service, q.limits, q.outer = ctx, s, limits, From[R](ctx)
	if err := q.addParts(r); err != nil {
		return nil, err
	}
	var err error
	if q.canShrink() {
		err = q.decideInTurn()
	} else {
		err = q.decide()
	}
	if err == nil && !q.isDenied() {
		q.begin() // others may count on the response while this request waits
		if err = q.waitForTurn(); err == nil {
			return nil, nil
		}
	}
	q.refund()
	q.Release()
	if err != nil {
		q.countDenial(false) // the limits around q give their charges back, too
		return nil, err
	}
	return q.denial(), nil
}

// addParts finds the charges for the request r: a part for each limit, except for exemptions and for
// charges by an outer middleware.
func (q *Request[R]) addParts(r R) error {
	space, n := q.one[:], 0
	if len(q.limits) > 1 {
		space = make([]Part[R], len(q.limits))
	}
	for i := range q.limits {
		c, p := &q.limits[i], &space[n]
		if c.skip(r) {
			continue
		}
		p.Limit, p.Place, p.Rule = c, i, c.Rule
		if c.RuleBy != nil {
			if p.Rule = c.RuleBy(r); p.Rule == nil {
				continue
			}
		}
		err := p.fill(r)
		switch {
		case errors.Is(err, ErrExempt):
			continue
		case err != nil && q.service.InForce(p.Rule).Mode() != bucket.Enforce:
			q.service.report(q, "a request can't be charged, and would be refused in the mode enforce", p.Rule.Name(), err)
		case err != nil:
			q.service.report(q, "a request can't be charged, and is refused; check the functions for key and cost, or give such requests a key with FirstOf", p.Rule.Name(), err)
			return err
		case q.IsMessage || !q.hasCharged(p.Rule, p.Key):
			n++
			q.Parts = space[:n]
		}
	}
	return nil
}

// fill sets the key and the tokens of p.
func (p *Part[R]) fill(r R) (err error) {
	if p.Key, err = KeyOf(p.Limit.Key, r); err != nil {
		return &RequestError{Err: err}
	}
	if p.tokens, err = p.Limit.tokens(r); err != nil {
		return &RequestError{Err: err, ByCost: true}
	}
	return nil
}

// hasCharged reports whether q or a request around q has a charge for the key under the rule.
func (q *Request[R]) hasCharged(rule *bucket.Rule, key string) bool {
	for outer := q; outer != nil; outer = outer.outer {
		for i := range outer.Parts {
			p := &outer.Parts[i]
			if p.Key != key || p.Rule.Name() != rule.Name() {
				continue
			}
			if p.Rule == rule || p.Rule.Text() == rule.Text() {
				q.service.report(q, "a limit is applied twice, and only the first counts, with its cost and options; leave one out", rule.Name(), nil)
				return true
			}
			q.service.report(q, "two rules with one name have different limits, and share their buckets; rename one", rule.Name(), nil)
		}
	}
	return false
}

// decide decides the parts. First come the questions that need no refund if another limit denies the
// request: penalties, looks, slots. Last come the limits under which the request waits.
func (q *Request[R]) decide() error {
	limiter := q.service.limiter
	rates, rate, waits := 0, 0, false
	for i := range q.Parts {
		p := &q.Parts[i]
		var err error
		switch {
		case p.Limit.IsPenalty || p.Limit.LookFirst:
			p.Decision, err = limiter.Peek(q.Context, p.Rule, p.Key, 1)
		case isConcurrent(p.Rule):
			p.release, p.Decision, err = limiter.Acquire(q.Context, p.Rule, p.Key)
		case p.Limit.Wait != nil:
			waits = true
			continue
		default:
			rates, rate = rates+1, i
			continue
		}
		if err != nil {
			return err
		}
		if p.Decided = true; !p.Decision.Allowed {
			return nil
		}
	}
	var err error
	switch rates {
	case 0:
	case 1:
		p := &q.Parts[rate]
		p.Decision, err = limiter.Take(q.Context, p.Rule, p.Key, p.tokens)
		p.Decided = err == nil
	default:
		err = q.takeAll(rates)
	}
	if err != nil || !waits || q.isDenied() {
		return err
	}
	return q.waitForTokens()
}

// takeAll decides all n parts without a decision and without a wait.
func (q *Request[R]) takeAll(n int) error {
	charges, parts := make([]bucket.Charge, 0, n), make([]*Part[R], 0, n)
	for i := range q.Parts {
		if p := &q.Parts[i]; !p.Decided && p.Limit.Wait == nil {
			charges, parts = append(charges, bucket.Charge{Rule: p.Rule, Key: p.Key, Tokens: p.tokens}), append(parts, p)
		}
	}
	decisions, err := q.service.limiter.TakeAll(q.Context, charges)
	if err == nil && len(decisions) != n {
		err = fmt.Errorf("TakeAll returned %d decisions for %d charges", len(decisions), n)
	}
	if err != nil {
		return err
	}
	for i, p := range parts {
		p.Decision, p.Decided = decisions[i], true
	}
	return nil
}

// waitForTokens decides the parts that wait.
func (q *Request[R]) waitForTokens() (err error) {
	for i := range q.Parts {
		p := &q.Parts[i]
		if p.Decided {
			continue
		}
		if p.Decision, err = p.Limit.Wait(q.Context, p.Rule, p.Key, p.tokens); err != nil {
			return err
		}
		if p.Decided = true; !p.Decision.Allowed {
			return nil
		}
	}
	return nil
}

func (q *Request[R]) isDenied() bool { return q.firstDenied() != nil }

func (q *Request[R]) firstDenied() *Part[R] {
	for i := range q.Parts {
		if p := &q.Parts[i]; p.IsDenied() {
			return p
		}
	}
	return nil
}

// IsDenied reports whether the limit has denied the request.
func (p *Part[R]) IsDenied() bool { return p.Decided && !p.Decision.Allowed }

// waitForTurn waits for the turn of the request in all queues. waitForTurn returns an error if the
// context ends earlier, and returns at once if the deadline is too early.
func (q *Request[R]) waitForTurn() error {
	var delay time.Duration
	for i := range q.Parts {
		if p := &q.Parts[i]; p.Limit.Wait == nil {
			delay = max(delay, p.Decision.Delay)
		}
	}
	if delay == 0 {
		return nil
	}
	if deadline, ok := q.Deadline(); ok && time.Until(deadline) < delay {
		return context.DeadlineExceeded
	}
	select {
	case <-time.After(delay):
		return nil
	case <-q.Done():
		return q.Err()
	}
}

// Release frees the slots of the request. A second call has no effect.
func (q *Request[R]) Release() {
	q.end()
	for i := range q.Parts {
		if release := q.Parts[i].release; release != nil {
			q.Parts[i].release = nil
			release()
		}
	}
}
