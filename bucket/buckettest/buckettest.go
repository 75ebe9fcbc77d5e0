// Package buckettest has a fake limiter for the tests of a service.
//
//	var limiter buckettest.Limiter
//	handler := newHandler(&limiter) // the code under test calls httpmw.New(limiter, key)
//
//	limiter.Deny("search", time.Minute)
//	// now the handler answers 429, with Retry-After: 60
//
// The middleware sets the same headers as in production. To test the limits themselves, use a
// cluster.Node with the zero Config in a bubble of testing/synctest: a day then takes no time. The
// page docs/testing.md shows both.
package buckettest

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/opaque"
)

// Limiter allows every request, except for the rules given to Deny, and counts the charges. The zero
// value is ready for use. A Limiter has the methods of a cluster.Node that the packages httpmw and
// grpcmw need, and is safe for concurrent use.
type Limiter struct {
	mu      sync.Mutex
	denied  map[string]time.Duration // RetryAfter by rule
	charged map[charge]int64         // in tokens, or in running requests
}

type charge struct{ rule, key string }

// Deny denies all requests under the rule with this name from now on. retryAfter is the time that the
// client is told to wait.
func (l *Limiter) Deny(rule string, retryAfter time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.denied == nil {
		l.denied = map[string]time.Duration{}
	}
	l.denied[rule] = retryAfter
}

// Allow ends the effect of Deny.
func (l *Limiter) Allow(rule string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.denied, rule)
}

// Charged returns the tokens that key was charged under the rule, or the number of its running
// requests under a concurrency limit.
func (l *Limiter) Charged(rule, key string) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.charged[charge{rule, key}]
}

// Take charges the tokens, unless the rule is denied.
func (l *Limiter) Take(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
	return l.decide(rule, key, tokens), ctx.Err()
}

// Peek returns the decision that Take would return now.
func (l *Limiter) Peek(ctx context.Context, rule *bucket.Rule, key string, _ int64) (bucket.Decision, error) {
	return l.decide(rule, key, 0), ctx.Err()
}

// TakeAll makes all charges, or none if a rule is denied.
func (l *Limiter) TakeAll(ctx context.Context, charges []bucket.Charge) ([]bucket.Decision, error) {
	decisions, allowed := make([]bucket.Decision, len(charges)), true
	for i, c := range charges {
		decisions[i] = l.decide(c.Rule, c.Key, 0)
		allowed = allowed && decisions[i].Allowed
	}
	for i, c := range charges {
		if allowed {
			decisions[i] = l.decide(c.Rule, c.Key, c.Tokens)
		}
	}
	return decisions, ctx.Err()
}

// Settle replaces the charge in the receipt by tokens.
func (l *Limiter) Settle(ctx context.Context, rule *bucket.Rule, key string, receipt bucket.Receipt, tokens int64) (bucket.Decision, error) {
	if !receipt.IsFree() {
		l.add(rule, key, tokens-receipt.Tokens())
		opaque.Receipt(&receipt).Record(0, tokens, false)
	}
	d := l.decide(rule, key, 0)
	d.Allowed, d.Receipt = true, receipt
	return d, ctx.Err()
}

// Acquire counts a running request until release is called, unless the rule is denied.
func (l *Limiter) Acquire(ctx context.Context, rule *bucket.Rule, key string) (release func(), d bucket.Decision, err error) {
	d = l.decide(rule, key, 1)
	slots := opaque.Receipt(&d.Receipt).Charge(0).Tokens
	d.Receipt = bucket.Receipt{} // release gives the slot back, not a refund
	return sync.OnceFunc(func() { l.add(rule, key, -slots) }), d, ctx.Err()
}

// Wait is Take, and never waits.
func (l *Limiter) Wait(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
	return l.Take(ctx, rule, key, tokens)
}

func (l *Limiter) add(rule *bucket.Rule, key string, tokens int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.charged == nil {
		l.charged = map[charge]int64{}
	}
	l.charged[charge{rule.Name(), key}] += tokens
}

// decide charges tokens if the rule isn't denied. The decision is about the limit with the smallest
// capacity, as if all charges had been made just now.
func (l *Limiter) decide(rule *bucket.Rule, key string, tokens int64) (d bucket.Decision) {
	l.mu.Lock()
	retryAfter, denied := l.denied[rule.Name()]
	l.mu.Unlock()
	limits := rule.Limits()
	place := slices.IndexFunc(limits, func(l bucket.Limit) bool { return l.Capacity() == rule.Capacity() })
	if denied {
		d.Reason, d.RetryAfter, d.ResetAfter = bucket.ByLimit, retryAfter, retryAfter
	} else {
		if rule.Mode() != bucket.Off {
			l.add(rule, key, tokens)
			opaque.Receipt(&d.Receipt).Record(0, tokens, false)
		}
		used := min(l.Charged(rule.Name(), key), rule.Capacity())
		d.Allowed, d.Remaining, d.ResetAfter = true, rule.Capacity()-used, refill(limits[place], used)
	}
	switch rule.Mode() {
	case bucket.Shadow:
		d.Allowed, d.WouldDeny = true, !d.Allowed
	case bucket.Off:
		d = bucket.Decision{Allowed: true, Remaining: rule.Capacity()}
	}
	d.Limit = limits[place]
	if tokens > 0 && (d.WouldDeny || rule.Mode() == bucket.Off) {
		opaque.Receipt(&d.Receipt).RecordFree(tokens)
	}
	return d
}

// refill returns the time in which a limit gets its used tokens back.
func refill(l bucket.Limit, used int64) time.Duration {
	switch {
	case used <= 0 || l.Algorithm == bucket.Concurrent:
		return 0
	case l.Algorithm == bucket.TokenBucket || l.Algorithm == bucket.LeakyBucket:
		return time.Duration(float64(l.Per) / float64(l.Count) * float64(used))
	}
	return l.Per
}
