package envoyrls

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// returnTime is the part of Envoy's deadline that is reserved for the way back.
const returnTime = 2 * time.Millisecond

// decideAll decides all parts at once, and reports whether the request is over the limit. An error in one
// part never hides the denial of another, because Envoy lets a request pass after an error. The error is
// a status.
func (s *Service) decideAll(ctx context.Context, parts []part) (over bool, err error) {
	if !s.pending.take(len(parts)) {
		return false, status.Errorf(codes.ResourceExhausted, "envoyrls: %d descriptors are being decided; add replicas", maxPending)
	}
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline.Add(-returnTime))
		defer cancel()
	}
	forEach(len(parts), func(i int) {
		p := &parts[i]
		p.decision, p.err = s.decide(ctx, p)
	})
	over = isOver(parts)
	s.correct(ctx, parts, over, func() { s.pending.giveBack(len(parts)) })
	if over {
		return true, nil
	}
	for i := range parts {
		if err := parts[i].err; err != nil {
			return false, statusOf(err)
		}
	}
	return false, nil
}

func (s *Service) decide(ctx context.Context, p *part) (bucket.Decision, error) {
	switch {
	case p.Rule == nil:
		return bucket.Decision{}, nil
	case p.tokens < 0: // never over the limit
		d, err := s.limiter.Peek(ctx, p.Rule, p.Key, 0)
		d.Allowed, d.WouldDeny = true, false
		return d, err
	case p.tokens == 0: // decided as for one token, which stays in Remaining
		d, err := s.limiter.Peek(ctx, p.Rule, p.Key, 1)
		if d.Allowed && !d.WouldDeny {
			d.Remaining = min(d.Remaining+1, d.Limit.Capacity())
		}
		return d, err
	}
	return s.limiter.Take(ctx, p.Rule, p.Key, p.tokens)
}

// correct makes the charges and refunds that depend on the decisions. The response doesn't depend on
// their results, so it waits for them only until ctx ends. The Limiter bounds their time. finish is called
// when they have ended.
func (s *Service) correct(ctx context.Context, parts []part, over bool, finish func()) {
	var corrections []func(context.Context)
	for i := range parts {
		if f := s.correction(&parts[i], over); f != nil {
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
		forEach(len(corrections), func(i int) { corrections[i](context.WithoutCancel(ctx)) })
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// correction returns what is left to do for a part, or nil, and sets the part's remaining tokens to what
// they will be afterwards. Nobody could act on the error of a correction; the node counts lost refunds.
func (s *Service) correction(p *part, requestIsOver bool) func(context.Context) {
	if !p.isDecided() {
		return nil
	}
	d := p.decision
	exceeds := !d.Allowed || d.WouldDeny
	undo := requestIsOver && s.options.RefundDenied
	switch {
	case exceeds && p.tokens > 0 && d.Remaining > 0:
		// Envoy may be reporting the cost of a response that it has sent already. Without this charge,
		// a client whose responses cost more than what is left would never be stopped.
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

// isOver reports whether a request is over the limit.
func isOver(parts []part) bool {
	quotas, quotasOver := 0, 0
	for i := range parts {
		p := &parts[i]
		switch {
		case p.Quota && p.Rule != nil:
			quotas++
			if p.over() {
				quotasOver++
			}
		case p.over():
			return true
		}
	}
	return quotas > 0 && quotasOver == quotas
}

// maxParallel bounds the goroutines for one request.
const maxParallel = 256

// forEach calls f for 0 to n-1 in parallel.
func forEach(n int, f func(i int)) {
	var wg sync.WaitGroup
	work := func(first int) {
		for i := first; i < n; i += maxParallel {
			f(i)
		}
	}
	for first := 1; first < min(n, maxParallel); first++ {
		wg.Go(func() { work(first) })
	}
	work(0)
	wg.Wait()
}

// statusOf returns the status for an error of the limiter.
func statusOf(err error) error {
	code := codes.Internal
	switch {
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		code = status.FromContextError(err).Code()
	case errors.Is(err, cluster.ErrClosed):
		code = codes.Unavailable
	case errors.Is(err, cluster.ErrNotRateLimit):
		code = codes.FailedPrecondition
	}
	return status.Errorf(code, "envoyrls: %v", err)
}
