package envoyrls

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/middleware"
)

// errSkipped marks a part that was not decided, because another part denied the request.
var errSkipped = errors.New("skipped")

// admission is the middleware's result for a request.
type admission struct {
	parts []part
	undo  func() // refunds the charges; nil unless the request was admitted
}

// admit decides the parts as the middleware does: it charges all of them or none. finish is called
// when that work ends, which may be after admit returns.
//
// If one key's owner is silent, the decision can miss Envoy's deadline, and Envoy would then admit
// a client that is over another limit. So halfway to the deadline, admit also peeks at each key
// separately.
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
// no deadline, or if there is only one part.
func halfwayTimer(ctx context.Context, parts []part) <-chan time.Time {
	deadline, ok := ctx.Deadline()
	if !ok || len(parts) < 2 {
		return nil
	}
	return time.After(time.Until(deadline) / 2)
}

// charge passes the rate-limited parts to the middleware, and stores the decisions in parts.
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
		p.Rule, p.decision, p.isHidden = req.InForce(decided), decided.Decision, !req.IsShown(decided)
		if !decided.Decided {
			p.err = errSkipped
		}
		if p.timing == middleware.Later {
			restorePeekedToken(&p.decision)
		}
	}
	if denial != nil {
		return admission{parts: parts}
	}
	return admission{parts, req.Cancel}
}

// peekForDenial peeks at all keys in parallel. On the first denial, it sends a copy of parts to
// denied, with all other parts marked as skipped.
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

// failAll sets err on every part, which marks it as undecided.
func failAll(parts []part, err error) {
	for i := range parts {
		parts[i].err = err
	}
}

// restorePeekedToken corrects d.Remaining after a peek for one token, which the decision subtracts
// although it was never charged.
func restorePeekedToken(d *bucket.Decision) {
	if d.Allowed && !d.WouldDeny {
		d.Remaining = min(d.Remaining+1, d.Limit.Capacity())
	}
}

func isConcurrent(rule *bucket.Rule) bool {
	_, ok := rule.Concurrent()
	return ok
}
