package envoyrls

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/middleware"
)

// errSkipped is the error of a part that has no decision, because another one has denied the
// request.
var errSkipped = errors.New("skipped")

// admission is the result of the middleware for a request.
type admission struct {
	parts []part
	undo  func() // gives the charges back; nil unless the request is admitted
}

// admit decides the parts as the middleware does, all or nothing. finish is called when all work
// has ended.
//
// A silent owner of one key can hold that decision up beyond Envoy's deadline, and Envoy would then
// let pass a client that is over another limit. So after half of the time, admit also looks at each
// key alone.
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
	denied, halfTime := make(chan []part, 1), halfTimeOf(ctx, parts)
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
		case <-ctx.Done(): // Envoy may let the request pass, so its charges stay
			fail(parts, ctx.Err())
			return
		}
	}
}

// halfTimeOf returns a channel for the middle of the time until the deadline, or nil if one part
// can't delay another.
func halfTimeOf(ctx context.Context, parts []part) <-chan time.Time {
	deadline, ok := ctx.Deadline()
	if !ok || len(parts) < 2 {
		return nil
	}
	return time.After(time.Until(deadline) / 2)
}

// charge has the middleware decide the parts.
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
	req, denial, err := s.shared.Admit(ctx, charges, middleware.NobodyWaits)
	if err != nil {
		fail(parts, err)
		return admission{parts: parts}
	}
	for i, p := range limited {
		decided := req.Parts[i]
		p.Rule, p.decision, p.isHidden = req.InForce(decided), decided.Decision, !req.IsShown(decided)
		if !decided.Decided {
			p.err = errSkipped
		}
		if p.timing == middleware.Later {
			keepToken(&p.decision)
		}
	}
	if denial != nil {
		return admission{parts: parts}
	}
	return admission{parts, req.Cancel}
}

// peekForDenial looks at each key. At the first denial it sends the parts, with only that one
// decided.
func (s *Service) peekForDenial(ctx context.Context, parts []part, denied chan<- []part) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	forEach(len(parts), func(i int) {
		p := parts[i]
		if p.Rule == nil || p.timing == middleware.Incurred {
			return
		}
		p.decision, p.err = s.shared.Peek(ctx, p.Rule, p.Key, max(1, p.tokens))
		if !p.over() {
			return
		}
		cancel()
		result := slices.Clone(parts)
		fail(result, errSkipped)
		result[i] = p
		select {
		case denied <- result:
		default: // another denial was first
		}
	})
}

// fail leaves the parts without decisions.
func fail(parts []part, err error) {
	for i := range parts {
		parts[i].err = err
	}
}

// keepToken corrects a decision about one token that was not charged.
func keepToken(d *bucket.Decision) {
	if d.Allowed && !d.WouldDeny {
		d.Remaining = min(d.Remaining+1, d.Limit.Capacity())
	}
}

func isConcurrent(rule *bucket.Rule) bool {
	_, ok := rule.Concurrent()
	return ok
}
