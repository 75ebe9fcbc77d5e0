package envoyrls

import (
	"context"
	"slices"

	"github.com/shoal-dev/shoal/bucket"
)

// followsReference reports whether a request is decided as in the reference implementation,
// envoyproxy/ratelimit.
func followsReference(parts []part) bool {
	return slices.ContainsFunc(parts, func(p part) bool { return p.fromConfig || p.Quota })
}

// decideIndependently decides and charges each descriptor regardless of the others, as
// envoyproxy/ratelimit does. finish is called when all work has ended.
func (s *Service) decideAsReference(ctx context.Context, parts []part, finish func()) {
	forEachParallel(len(parts), func(i int) {
		p := &parts[i]
		p.decision, p.err = s.decide(ctx, p)
	})
	s.applyCorrections(ctx, parts, isOver(parts), finish)
}

func (s *Service) decide(ctx context.Context, p *part) (bucket.Decision, error) {
	switch {
	case p.Rule == nil:
		return bucket.Decision{}, nil
	case p.tokens < 0: // a refund is never over the limit
		d, err := s.limiter.Peek(ctx, p.Rule, p.Key, 0)
		d.Allowed, d.WouldDeny = true, false
		return d, err
	case p.tokens == 0: // check that a token is left, without charging it
		d, err := s.limiter.Peek(ctx, p.Rule, p.Key, 1)
		restorePeekedToken(&d)
		return d, err
	}
	return s.limiter.Take(ctx, p.Rule, p.Key, p.tokens)
}

// applyCorrections performs the charges and refunds that depend on the decisions. The response
// doesn't need their results, so if ctx ends first, they continue in the background, bounded by the
// Limiter's timeouts. finish is called once they complete.
func (s *Service) applyCorrections(ctx context.Context, parts []part, over bool, finish func()) {
	var corrections []func(context.Context)
	for i := range parts {
		if f := s.prepareCorrection(&parts[i], over); f != nil {
			corrections = append(corrections, f)
		}
	}
	if len(corrections) == 0 {
		finish()
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer finish()
		forEachParallel(len(corrections), func(i int) { corrections[i](context.WithoutCancel(ctx)) })
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// prepareCorrection returns a follow-up charge or refund, or nil, and sets desc's Remaining to
// the expected result. Corrections ignore their errors, which no caller could act on; the node
// counts lost refunds.
func (s *Service) prepareCorrection(p *part, requestIsOver bool) func(context.Context) {
	if !p.isDecided() {
		return nil
	}
	d := p.decision
	exceeds := !d.Allowed || d.WouldDeny
	undo := requestIsOver && s.options.RefundDenied
	switch {
	case exceeds && p.tokens > 0 && d.Remaining > 0:
		// Use up the remaining tokens, because Envoy may be reporting the cost of a response that
		// it has sent already. Without this charge, a client whose responses cost more than what is
		// left would never be stopped.
		p.decision.Remaining = 0
		return func(ctx context.Context) { _, _ = s.limiter.TakeAtMost(ctx, p.Rule, p.Key, p.tokens) }
	case !exceeds && p.tokens > 0 && undo:
		p.decision.Remaining = min(d.Remaining+p.tokens, d.Limit.Capacity())
		return func(ctx context.Context) { _ = s.limiter.Refund(ctx, d.Receipt) }
	case p.tokens < 0 && !undo:
		p.decision.Remaining = min(d.Remaining-p.tokens, d.Limit.Capacity())
		return func(ctx context.Context) { _, _ = s.limiter.Adjust(ctx, p.Rule, p.Key, p.tokens) }
	}
	return nil
}
