package middleware

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/backchannel"
	"github.com/shoal-dev/shoal/internal/middleware/keyfunc"
	"github.com/shoal-dev/shoal/internal/ownlimit"
)

// Check is one limit applied to one request: the rule, the key and the cost, and then the limiter's decision.
// Most checks charge tokens. Others only peek, or acquire a slot.
type Check[R any] struct {
	Limit    *Limit[R]
	Rule     *bucket.Rule
	Key      string // may be a credential
	Decision bucket.Decision
	Decided  bool // Decision is valid

	answeredAt    time.Time        // when the latest decision or settlement arrived
	estimatedCost int64            // cost as estimated before the handler runs
	base          *Check[R]        // nil unless the check is a surcharge; see surcharge.go
	settled       *bucket.Decision // bucket state after the last successful settlement, or nil
	// costWithoutReceipt is the cost of the last settlement if that settlement failed or returned no receipt.
	// Otherwise it is nil. See settlementFor.
	costWithoutReceipt *int64

	// The handler and inner middlewares set these fields, from any goroutine.
	handlerCost      atomic.Pointer[int64] // set by SetCost, or nil
	hasPaidForRepeat atomic.Bool           // the charge also covers an inner middleware's limit; see usePayment
	hadChargedStatus atomic.Bool           // an inner middleware saw one of the ChargedStatuses; see reportToRepeated
}

// IsDenied reports whether the limit has denied the request.
func (c *Check[R]) IsDenied() bool { return c.Decided && !c.Decision.Allowed }

// RuleInForce returns the rule of c, with overrides and exceptions applied.
func (req *Request[R]) RuleInForce(c *Check[R]) *bucket.Rule {
	return req.service.InForce(c.Rule, c.Key)
}

// LatestDecision returns the state of the key after the true cost was charged, or c.Decision if c wasn't
// settled. The result of a settlement may have a RetryAfter although it is allowed; see addNextWait.
func (c *Check[R]) LatestDecision() *bucket.Decision {
	if c.settled != nil {
		return c.settled
	}
	return &c.Decision
}

// Age returns the time since the limiter gave the LatestDecision. The request has spent that time in a queue
// or in its handler, and the headers subtract it from the decision's times. The age of a denial is 0, because
// updateDenials has already subtracted any time in a queue.
func (c *Check[R]) Age() time.Duration {
	if c.IsDenied() {
		return 0
	}
	return time.Since(c.answeredAt)
}

// addChecks adds a Check for each limit, unless r is exempt from the limit, or has already paid under it.
func (req *Request[R]) addChecks(r R) error {
	req.Checks = req.firstChecks[:0]
	for i := range req.limits {
		limit := &req.limits[i]
		if limit.isExempt(r) {
			continue
		}
		c, err := req.newCheck(limit, r)
		// Fail if the context has ended. A key function that looks up the user or the plan then finds
		// nothing, and may exempt the request as anonymous. A client could use that to avoid the limit by
		// hanging up.
		if ended := req.ContextErr(); ended != nil {
			return ended
		}
		if err != nil {
			return err
		}
		if c != nil {
			req.addCheck(c)
		}
	}
	return nil
}

// newCheck returns the check of r under a limit, or nil if the limit doesn't apply to r.
func (req *Request[R]) newCheck(limit *Limit[R], r R) (*Check[R], error) {
	c := &req.firstCheck
	if c.Limit != nil {
		c = new(Check[R])
	}
	c.Limit, c.Rule = limit, limit.Rule
	if limit.RuleBy != nil {
		c.Rule = limit.RuleBy(r)
		if c.Rule == nil {
			return nil, req.handleNoRule(limit, r)
		}
		ownlimit.Observe(req, req.service.limiter, c.Rule)
		if errs := limit.validateRule(c.Rule); errs != nil {
			req.service.WarnOnce(req, "a chosen rule doesn't fit the options of its limit", c.Rule.Name(), "error", errors.Join(errs...))
		}
	}
	req.checkExceptions(c.Rule, &limit.Key)
	err := c.setKeyAndCost(r)
	switch {
	case err == nil:
		return c, nil
	case errors.Is(err, keyfunc.ErrExempt), req.ContextErr() != nil:
		return nil, nil
	}
	return nil, req.service.HandleUnchargeable(req, req.RuleInForce(c), err)
}

// handleNoRule returns the error for a request for which the function of RuleBy has returned nil. It returns
// nil if the key function exempts the request, or if the kill switch is on.
func (req *Request[R]) handleNoRule(limit *Limit[R], r R) error {
	if req.ContextErr() != nil { // the lookup of the plan was canceled; addChecks refuses the request
		return nil
	}
	if _, err := limit.Key.Of(r); errors.Is(err, keyfunc.ErrExempt) {
		return nil
	}
	req.service.WarnOnce(req, "RuleBy returned nil, and only the kill switch lets such a request in; return a default rule for an unknown plan. For no limit on purpose, use SkipIf", "")
	if req.service.InForce(req.service.missingRule, "").Mode() != bucket.Enforce {
		return nil
	}
	return &RequestError{Err: ErrNoRule}
}

// HandleUnchargeable logs that a request has no key or no cost, for the reason err. It returns err if the
// request must be refused, and nil if the rule inForce isn't enforced.
func (s *Service) HandleUnchargeable(ctx context.Context, inForce *bucket.Rule, err error) error {
	if inForce.Mode() != bucket.Enforce {
		s.WarnOnce(ctx, "a request can't be charged, and would be refused in enforce mode", inForce.Name(), "error", err)
		return nil
	}
	s.WarnOnce(ctx, "a request can't be charged, and is refused; check the key and cost functions, or give such requests a key with FirstOf", inForce.Name(), "error", err)
	return err
}

// setKeyAndCost calls the limit's key and cost functions for r, and stores the results in c.
func (c *Check[R]) setKeyAndCost(r R) error {
	key, err := c.Limit.Key.Compute(r)
	if err != nil {
		return &RequestError{Err: err}
	}
	c.Key = backchannel.EscapeKey(key)
	c.estimatedCost, err = c.Limit.costOf(r)
	if err != nil {
		return &RequestError{Err: err, FromCostFunc: true}
	}
	return nil
}
