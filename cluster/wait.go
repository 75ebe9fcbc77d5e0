package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/slots"
	"github.com/shoal-dev/shoal/internal/opaque"
	"github.com/shoal-dev/shoal/internal/store"
)

// Errors of Wait, besides the errors of Take.
var (
	// ErrNever: the request can't pass after any time. The request costs more than the capacity of
	// a limit, or a limit is 0.
	ErrNever = errors.New("cluster: the request can never pass")
	// ErrQueueFull: the request would have to wait for more than an hour, or 10,000 callers of
	// AcquireWait wait for the same key on this replica.
	ErrQueueFull = slots.ErrQueueFull
)

// maxWait bounds the time that the waiting requests of a key need together.
const maxWait = time.Hour

// lookInterval is the time in which waiting callers notice a change of the rule, and the end of a block.
const lookInterval = time.Second

// Wait charges tokens to key, and returns when it's the turn of the request. The owner gives turns in
// the order in which the requests of all replicas arrive. The tokens are charged at once, so the
// bucket has a debt while requests wait.
//
// If ctx ends before the turn, Wait gives the tokens back. New callers get these tokens at the end of the
// queue, and the free turn stays unused. So the end of the queue can exceed the limit for a moment, by at
// most the tokens that came back.
//
// Wait returns an error at once if the request can never pass (ErrNever), if the deadline of ctx is too
// early (context.DeadlineExceeded), or if the turn is more than an hour away (ErrQueueFull). The other
// errors are those of Take.
//
// Wait asks again when tokens are back, and promises no order, in three cases: under a SlidingLog, which
// can't have a debt; for a rule of LowPriority, so that others have their turns first; and until the next
// window of a limit, if another limit of the rule has a smaller burst. After a change of the rule all
// waiting callers ask again. In the modes Shadow and Off nobody waits.
func (n *Node) Wait(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (d bucket.Decision, err error) {
	if rule == nil || opaque.Rule(rule).Compiled == nil {
		return d, cmp.Or(n.check(ctx, rule, tokens), ErrConcurrent)
	}
	for {
		longest, terms := maxWait, n.terms(rule)
		if deadline, ok := ctx.Deadline(); ok {
			longest = min(maxWait, max(1, time.Until(deadline)))
		}
		d, err = n.decide(ctx, rule, key, store.Request{Op: store.Take, Tokens: tokens, MaxWait: longest})
		if err != nil {
			return d, err
		}
		if !d.Allowed {
			if err := checkWait(ctx, d.RetryAfter); err != nil {
				return d, err
			}
			idle.Sleep(ctx, min(d.RetryAfter, lookInterval))
			continue
		}
		isTurn, err := n.waitForTurn(ctx, rule, key, terms, &d)
		if err != nil {
			return bucket.Decision{}, err
		}
		if isTurn {
			return d, nil
		}
	}
}

// waitForTurn sleeps until the turn of an allowed request. If ctx ends or the rule changes earlier, or if
// the key is blocked at the turn, waitForTurn gives the tokens back.
func (n *Node) waitForTurn(ctx context.Context, rule *bucket.Rule, key string, terms terms, d *bucket.Decision) (isTurn bool, err error) {
	if d.Delay == 0 {
		return true, nil
	}
	turn := time.Now().Add(d.Delay)
	err = checkWait(ctx, d.Delay) // the deadline can be too early for the queue of a LeakyBucket
	for err == nil && n.terms(rule) == terms {
		left := time.Until(turn)
		if left <= 0 {
			isTurn = !n.isBlocked(ctx, rule, key, d)
			break
		}
		idle.Sleep(ctx, min(left, lookInterval))
		err = ctx.Err()
	}
	if isTurn {
		return true, nil
	}
	// If the owner is silent for the usual time, the refund is lost. The caller would return too late.
	within, cancel := context.WithTimeout(context.WithoutCancel(ctx), n.config.RequestTimeout)
	defer cancel()
	if refundErr := n.Refund(within, rule, key, d.Receipt); !errors.Is(refundErr, ErrNoOwner) {
		err = errors.Join(err, refundErr)
	}
	return false, err
}

// terms are the parts of a rule that matter to waiting callers.
type terms struct {
	mode   bucket.Mode
	limits string
}

// terms returns the present terms of a rule.
func (n *Node) terms(rule *bucket.Rule) terms {
	rule = n.InForce(rule)
	return terms{rule.Mode(), opaque.Rule(rule).Compiled.Encoded}
}

// isBlocked asks the owner whether the key was blocked while the request waited.
func (n *Node) isBlocked(ctx context.Context, rule *bucket.Rule, key string, d *bucket.Decision) bool {
	ctx, cancel := context.WithTimeout(ctx, n.config.RequestTimeout)
	defer cancel()
	now, err := n.Settle(ctx, rule, key, d.Receipt, d.Receipt.Tokens())
	return err == nil && now.Delay > 0
}

// checkWait returns an error if nobody should wait for so long.
func checkWait(ctx context.Context, wait time.Duration) error {
	deadline, ok := ctx.Deadline()
	switch {
	case wait == bucket.Never:
		return ErrNever
	case ok && time.Until(deadline) < wait:
		return fmt.Errorf("cluster: %v to wait: %w", wait, context.DeadlineExceeded)
	case wait > maxWait:
		return fmt.Errorf("%w: %v to wait, of at most %v", ErrQueueFull, wait, maxWait)
	}
	return ctx.Err()
}
