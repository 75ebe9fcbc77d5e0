package conformance

import (
	"context"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/backchannel"
)

// nodeAnswer is what the node has said about a request under one rule.
type nodeAnswer struct {
	rule    *bucket.Rule
	decided bucket.Decision
	latest  bucket.Decision // after any settlement
}

// spy is a node that notes its answers about one request.
type spy struct {
	bucket.Limiter
	mu      sync.Mutex
	answers map[string]*nodeAnswer // by the name of the rule
	ban     time.Duration          // that the request's denial has earned under the shared penalty
}

func (s *spy) note(ctx context.Context, rule *bucket.Rule, d bucket.Decision) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case d.Skipped:
	case rule.Name() != penaltyName || backchannel.PurposeOf(ctx) != backchannel.FollowUp:
		s.answers[rule.Name()] = &nodeAnswer{rule, d, d}
	case !d.Allowed:
		s.ban = d.RetryAfter
	}
}

func (s *spy) noteSettlement(isFor func(*nodeAnswer) bool, d bucket.Decision) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range s.answers {
		if isFor(a) {
			a.latest = d
		}
	}
}

func (s *spy) Take(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (d bucket.Decision, err error) {
	defer func() { s.note(ctx, rule, d) }()
	return s.Limiter.Take(ctx, rule, key, tokens)
}

func (s *spy) Peek(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (d bucket.Decision, err error) {
	defer func() { s.note(ctx, rule, d) }()
	return s.Limiter.Peek(ctx, rule, key, tokens)
}

func (s *spy) Wait(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (d bucket.Decision, err error) {
	defer func() { s.note(ctx, rule, d) }()
	return s.Limiter.Wait(ctx, rule, key, tokens)
}

func (s *spy) Acquire(ctx context.Context, rule *bucket.Rule, key string) (release func(), d bucket.Decision, err error) {
	defer func() { s.note(ctx, rule, d) }()
	return s.Limiter.Acquire(ctx, rule, key)
}

func (s *spy) TakeAll(ctx context.Context, charges []bucket.Charge) (bucket.Decisions, error) {
	ds, err := s.Limiter.TakeAll(ctx, charges)
	for i, d := range ds {
		s.note(ctx, charges[i].Rule, d)
	}
	return ds, err
}

func (s *spy) Settle(ctx context.Context, receipt bucket.Receipt, tokens int64) (d bucket.Decision, err error) {
	if d, err = s.Limiter.Settle(ctx, receipt, tokens); err == nil {
		s.noteSettlement(func(a *nodeAnswer) bool { return a.latest.Receipt == receipt }, d)
	}
	return d, err
}

func (s *spy) Adjust(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (d bucket.Decision, err error) {
	if d, err = s.Limiter.Adjust(ctx, rule, key, tokens); err == nil {
		s.noteSettlement(func(a *nodeAnswer) bool { return a.rule == rule }, d)
	}
	return d, err
}
