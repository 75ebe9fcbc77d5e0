package middleware

import (
	"context"
	"errors"
	"slices"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/spent"
)

// RemoteCharge is a part of a request that another program serves: a proxy, or a caller of the JSON
// API.
type RemoteCharge struct {
	Rule   *bucket.Rule // not a concurrency limit, because nobody tells when the request ends
	Key    string
	Tokens int64 // at least 0, unless the cost has arisen
	Timing Timing
}

// Timing says when the cost of a RemoteCharge arises.
type Timing int

const (
	// InAdvance is a cost that the request asks for. It is charged only if all limits allow the
	// request.
	InAdvance Timing = iota
	// Later is a cost that isn't known yet. The request passes if a token is left, and is charged
	// nothing.
	Later
	// Incurred is the cost of work that is done. It is charged in any case, and denied if it leaves a
	// debt. A negative cost gives tokens back, and is never denied.
	Incurred
)

// Waiter says who waits for the turn of a request under a leaky bucket.
type Waiter int

// The waiters.
const (
	WaitHere    Waiter = iota // Admit returns at the turn
	CallerWaits               // the caller passes Delay on
	NobodyWaits               // a request is denied unless its turn is now
)

// Remote is a request that another program serves. Its Parts have the order of its charges.
type Remote = Request[struct{}]

// Admit is Request.Admit for a request that another program serves. As in TakeAll, each charge
// counts, also if another one has the same rule and key.
func (s *Service) Admit(ctx context.Context, charges []RemoteCharge, waiter Waiter) (*Remote, *Denial, error) {
	req := &Remote{Context: ctx, service: s, waiter: waiter}
	for _, c := range charges {
		limit := &Limit[struct{}]{PeekFirst: c.Timing == Later, isIncurred: c.Timing == Incurred}
		req.Parts = append(req.Parts, &Part[struct{}]{Limit: limit, Rule: c.Rule, Key: spent.Escape(c.Key), tokens: c.Tokens})
	}
	denial, err := req.admit()
	return req, denial, err
}

// Cancel gives back the charges of an admitted request that was refused after all.
func (req *Request[R]) Cancel() { req.rollback() }

// Peek is that of the limiter, for the key of a client.
func (s *Service) Peek(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
	return s.limiter.Peek(ctx, rule, spent.Escape(key), tokens)
}

// Adjust is that of the limiter, for the key of a client.
func (s *Service) Adjust(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
	return s.limiter.Adjust(ctx, rule, spent.Escape(key), tokens)
}

// Usage is that of the limiter, for the key of a client.
func (s *Service) Usage(ctx context.Context, rule *bucket.Rule, key string) (bucket.Usage, error) {
	return s.limiter.Usage(ctx, rule, spent.Escape(key))
}

// Reset is that of the limiter, for the key of a client.
func (s *Service) Reset(ctx context.Context, rule *bucket.Rule, key string) error {
	return s.limiter.Reset(ctx, rule, spent.Escape(key))
}

// chargeIncurred decides the parts whose costs have arisen. A denial of one doesn't spare the others.
func (req *Request[R]) chargeIncurred() error {
	var calls []func()
	var errs []error
	for _, p := range req.Parts {
		if p.Limit.isIncurred {
			i := len(errs)
			errs = append(errs, nil)
			calls = append(calls, func() { errs[i] = p.record(req.chargeForGood(p)) })
		}
	}
	inParallel(calls)
	if req.isDenied() {
		return nil
	}
	return errors.Join(errs...)
}

// chargeForGood charges the cost of p that has arisen. The decision has no receipt, so nothing
// gives the cost back.
func (req *Request[R]) chargeForGood(p *Part[R]) (bucket.Decision, error) {
	if p.tokens < 0 {
		return req.giveTokensBack(p), nil
	}
	limiter, rule := req.service.limiter, req.InForce(p)
	if rule.Mode() == bucket.Shadow { // it doesn't count the requests that it would have denied
		if d, err := limiter.Peek(req.Context, p.Rule, p.Key, 1); err == nil && d.WouldDeny {
			return d, nil
		}
	}
	if !canOwe(rule) {
		return req.fillLog(p, p.tokens)
	}
	if _, err := limiter.Adjust(req.Context, p.Rule, p.Key, p.tokens); err != nil {
		return bucket.Decision{}, err
	}
	return limiter.Peek(req.Context, p.Rule, p.Key, 0)
}

// giveTokensBack has no error, because the node keeps trying, and the other parts still need their
// decisions.
func (req *Request[R]) giveTokensBack(p *Part[R]) bucket.Decision {
	d, err := req.service.limiter.Adjust(req.Context, p.Rule, p.Key, p.tokens)
	if err != nil {
		return bucket.Decision{Allowed: true, Degraded: true, Limit: p.Rule.Limits()[0]}
	}
	d.Receipt = bucket.Receipt{}
	return d
}

// fillLog charges as many of the tokens as a rule without debts has room for.
func (req *Request[R]) fillLog(p *Part[R], tokens int64) (bucket.Decision, error) {
	d, err := req.service.limiter.TakeAtMost(context.WithoutCancel(req.Context), p.Rule, p.Key, tokens)
	if err == nil && d.Receipt.Tokens() < tokens {
		req.service.WarnOnce(req, "a part of a cost isn't charged, because a sliding log can't have a debt; choose another algorithm, such as sliding", p.Rule.Name())
		return req.service.limiter.Peek(req.Context, p.Rule, p.Key, 1)
	}
	d.Receipt = bucket.Receipt{}
	return d, err
}

// canOwe reports whether all limits of a rule can have a debt.
func canOwe(rule *bucket.Rule) bool {
	return !slices.ContainsFunc(rule.Limits(), func(l bucket.Limit) bool { return l.Algorithm == bucket.SlidingLog })
}
