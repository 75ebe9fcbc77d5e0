package envoyrls

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/backchannel"
	"github.com/shoal-dev/shoal/internal/middleware"
	"github.com/shoal-dev/shoal/internal/opaque"
	"github.com/shoal-dev/shoal/internal/parallel"
)

// errSkipped marks a descriptor that was not decided, because another one denied the request.
var errSkipped = errors.New("skipped")

// admission is the middleware's result for a request.
type admission struct {
	descriptors []descriptorState
	undo        func() // refunds the charges; nil unless the request was admitted
}

// admit decides the descriptors as package httpmw would, and stores the results in them. It charges all
// descriptors or none, except that a cost which was reported after its request always stays charged. finish
// is called when the charging has ended, which may be after admit returns.
//
// Halfway to Envoy's deadline, admit also peeks at each key separately, and returns the first
// denial. Otherwise one owner that doesn't answer could delay the response past the deadline, and Envoy would
// admit a client that is over the limit of another descriptor. If such a denial overrules a charge that
// succeeds later, the charge is refunded.
func (s *Service) admit(ctx context.Context, descriptors []descriptorState, finish func()) {
	admitted, isOverruled := make(chan []descriptorState, 1), make(chan bool, 1)
	defer close(isOverruled)
	own := slices.Clone(descriptors)
	go func() {
		defer finish()
		a := s.charge(ctx, own)
		admitted <- a.descriptors
		if <-isOverruled && a.undo != nil {
			a.undo()
		}
	}()
	denied, halfTime := make(chan []descriptorState, 1), halfwayTimer(ctx, descriptors)
	for {
		select {
		case result := <-admitted:
			copy(descriptors, result)
			return
		case <-halfTime:
			go s.peekForDenial(ctx, slices.Clone(descriptors), denied)
		case result := <-denied:
			copy(descriptors, result)
			isOverruled <- true
			return
		case <-ctx.Done(): // Envoy may let the request pass, so don't refund the charges
			failAll(descriptors, ctx.Err())
			return
		}
	}
}

// halfwayTimer returns a channel that fires halfway to ctx's deadline. It returns nil if there is
// no deadline, or only one descriptor.
func halfwayTimer(ctx context.Context, descriptors []descriptorState) <-chan time.Time {
	deadline, ok := ctx.Deadline()
	if !ok || len(descriptors) < 2 {
		return nil
	}
	return time.After(time.Until(deadline) / 2)
}

// charge asks the middleware to admit the descriptors that have a rate limit, and stores each
// decision in its descriptor.
func (s *Service) charge(ctx context.Context, descriptors []descriptorState) admission {
	var limited []*descriptorState
	var charges []middleware.RemoteCharge
	for i := range descriptors {
		desc := &descriptors[i]
		switch {
		case desc.Rule == nil:
		case opaque.IsConcurrent(desc.Rule):
			desc.err = bucket.ErrNotRateLimit
		default:
			limited = append(limited, desc)
			charges = append(charges, middleware.RemoteCharge{Rule: desc.Rule, Key: backchannel.EscapeKey(desc.Key), Tokens: desc.tokens, Timing: desc.timing})
		}
	}
	req, denial, err := s.middleware.Admit(ctx, charges, middleware.NobodyWaits)
	if err != nil {
		failAll(descriptors, err)
		return admission{descriptors: descriptors}
	}
	for i, desc := range limited {
		decided := req.Checks[i]
		desc.Rule, desc.decision, desc.isLimitHidden = req.RuleInForce(decided), decided.Decision, !req.IsShown(decided)
		if !decided.Decided {
			desc.err = errSkipped
		}
		if desc.timing == middleware.KnownLater {
			restorePeekedToken(&desc.decision)
		}
	}
	if denial != nil {
		return admission{descriptors: descriptors}
	}
	return admission{descriptors, req.Cancel}
}

// peekForDenial peeks at all keys in parallel. On the first denial, it sends a copy of descriptors
// to denied, with all but the denying one marked as skipped.
func (s *Service) peekForDenial(ctx context.Context, descriptors []descriptorState, denied chan<- []descriptorState) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	parallel.ForAtMost(maxParallel, len(descriptors), func(i int) {
		desc := descriptors[i]
		if desc.Rule == nil || opaque.IsConcurrent(desc.Rule) || desc.timing == middleware.Incurred {
			return
		}
		desc.decision, desc.err = s.limiter.Peek(ctx, desc.Rule, backchannel.EscapeKey(desc.Key), max(1, desc.tokens))
		if !desc.isOverLimit() {
			return
		}
		cancel()
		result := slices.Clone(descriptors)
		failAll(result, errSkipped)
		result[i] = desc
		select {
		case denied <- result:
		default: // another denial was already sent
		}
	})
}

// failAll marks every descriptor as undecided because of err.
func failAll(descriptors []descriptorState, err error) {
	for i := range descriptors {
		descriptors[i].err = err
	}
}

// restorePeekedToken adds one token back to d.Remaining. A peek for one token reports what would
// remain after the charge, although it charges nothing.
func restorePeekedToken(d *bucket.Decision) {
	if d.Allowed && !d.WouldDeny {
		d.Remaining = min(d.Remaining+1, d.Limit.Capacity())
	}
}
