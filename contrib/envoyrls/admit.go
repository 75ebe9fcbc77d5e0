package envoyrls

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/middleware"
)

// errSkipped marks a descriptor that was not decided, because another one denied the request.
var errSkipped = errors.New("skipped")

// admission is the middleware's result for a request.
type admission struct {
	parts []part
	undo  func() // refunds the charges; nil unless the request was admitted
}

// admit decides the descriptors as the middleware does: it charges all of them or none. finish is
// called when that work ends, which may be after admit returns.
//
// Halfway to Envoy's deadline, admit also peeks at each key separately, and returns the first
// denial. Otherwise one silent owner could delay the response past the deadline, and Envoy would
// admit a client that is over another limit.
func (s *Service) admit(ctx context.Context, parts []part, finish func()) {
	admitted, isOverruled := make(chan []part, 1), make(chan bool, 1)
	defer close(isOverruled)
	own := slices.Clone(parts)
	go func() {
		defer finish()
		a := s.charge(ctx, own)
		admitted <- a.parts
		if <-isOverruled && a.undo != nil {
			a.undo()
		}
	}()
	denied, halfTime := make(chan []part, 1), halfwayTimer(ctx, parts)
	for {
		select {
		case result := <-admitted:
			copy(parts, result)
			return
		case <-halfTime:
			go s.peekForDenial(ctx, slices.Clone(parts), denied)
		case result := <-denied:
			copy(parts, result)
			isOverruled <- true
			return
		case <-ctx.Done(): // Envoy may let the request pass, so don't refund the charges
			failAll(parts, ctx.Err())
			return
		}
	}
}

// halfwayTimer returns a channel that fires halfway to ctx's deadline. It returns nil if there is
// no deadline, or only one descriptor.
func halfwayTimer(ctx context.Context, parts []part) <-chan time.Time {
	deadline, ok := ctx.Deadline()
	if !ok || len(parts) < 2 {
		return nil
	}
	return time.After(time.Until(deadline) / 2)
}

// charge asks the middleware to admit the descriptors that have a rate limit, and stores each
// decision in its descriptor.
func (s *Service) charge(ctx context.Context, parts []part) admission {
	var limited []*part
	var charges []middleware.RemoteCharge
	for i := range parts {
		p := &parts[i]
		switch {
		case p.Rule == nil:
		case isConcurrent(p.Rule):
			p.err = bucket.ErrNotRateLimit
		default:
			limited = append(limited, p)
			charges = append(charges, middleware.RemoteCharge{Rule: p.Rule, Key: p.Key, Tokens: p.tokens, Timing: p.timing})
		}
	}
	req, denial, err := s.middleware.Admit(ctx, charges, middleware.NobodyWaits)
	if err != nil {
		failAll(parts, err)
		return admission{parts: parts}
	}
	for i, p := range limited {
		decided := req.Parts[i]
		p.Rule, p.decision, p.isHidden = req.RuleInForce(decided), decided.Decision, !req.IsShown(decided)
		if !decided.Decided {
			p.err = errSkipped
		}
		if p.timing == middleware.KnownLater {
			restorePeekedToken(&p.decision)
		}
	}
	if denial != nil {
		return admission{parts: parts}
	}
	return admission{parts, req.Cancel}
}

// peekForDenial peeks at all keys in parallel. On the first denial, it sends a copy of descriptors
// to denied, with all but the denying one marked as skipped.
func (s *Service) peekForDenial(ctx context.Context, parts []part, denied chan<- []part) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	forEachParallel(len(parts), func(i int) {
		p := parts[i]
		if p.Rule == nil || p.timing == middleware.Incurred {
			return
		}
		p.decision, p.err = s.middleware.Peek(ctx, p.Rule, p.Key, max(1, p.tokens))
		if !p.isOverLimit() {
			return
		}
		cancel()
		result := slices.Clone(parts)
		failAll(result, errSkipped)
		result[i] = p
		select {
		case denied <- result:
		default: // another denial was already sent
		}
	})
}

// failAll marks every descriptor as undecided because of err.
func failAll(parts []part, err error) {
	for i := range parts {
		parts[i].err = err
	}
}

// restorePeekedToken adds one token back to d.Remaining. A peek for one token reports what would
// remain after the charge, although it charges nothing.
func restorePeekedToken(d *bucket.Decision) {
	if d.Allowed && !d.WouldDeny {
		d.Remaining = min(d.Remaining+1, d.Limit.Capacity())
	}
}

func isConcurrent(rule *bucket.Rule) bool {
	_, ok := rule.Concurrent()
	return ok
}
