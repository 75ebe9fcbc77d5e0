package cluster

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/opaque"
	"github.com/shoal-dev/shoal/internal/store"
)

// Errors of Settle, Refund and Reset, besides the errors of Take.
var (
	// ErrNoOwner: the replica that owns the key could not be reached in time.
	ErrNoOwner = errors.New("cluster: the owner of the key was not reached")
	// ErrClosed: the node was closed.
	ErrClosed = errors.New("cluster: node closed")
	// ErrNoDebt: the cost is higher than the charge, and the rule has a SlidingLog.
	ErrNoDebt = errors.New("cluster: a limit with a log can't have a debt; use another algorithm, or charge the highest cost first")
)

// Settle changes the charge of an earlier decision to the given number of tokens, up or down. Use
// Settle if the cost of a request is known only afterwards:
//
//	d, err := node.Take(ctx, rule, key, estimate)
//	...
//	_, err = node.Settle(ctx, rule, key, d.Receipt, cost)
//
// With the zero Receipt the whole cost is charged. The bucket may then have a debt: later requests
// are denied until the debt is paid. A SlidingLog can't have a debt, so a higher cost under such a
// limit is ErrNoDebt. If the Receipt is lost, a negative number with the zero Receipt gives so many
// tokens back, as if they had been charged just now. No bucket gets more than its capacity. Requests that
// passed free of charge stay free; see bucket.Receipt.
//
// The Decision shows the state of the key afterwards, and is always Allowed. Its Receipt replaces
// the used Receipt. The documentation of Refund has the rules for a lower cost. If no replica that
// knows the key answers within a second, a higher cost is charged later, and a lower cost is
// ErrNoOwner. After Close the error is ErrClosed. The other errors are those of Take.
func (n *Node) Settle(ctx context.Context, rule *bucket.Rule, key string, receipt bucket.Receipt, tokens int64) (d bucket.Decision, err error) {
	defer n.recoverChange(&err)
	charge := opaque.Receipt(&receipt).Charge(n.now())
	if receipt == (bucket.Receipt{}) { // stands for a charge of just now
		charge.Tokens, charge.Age, tokens = -max(min(tokens, 0), -math.MaxInt64), 0, max(tokens, 0)
	}
	if err := n.check(ctx, rule, tokens); err != nil {
		return d, err
	}
	if rule = n.InForce(rule); isConcurrent(rule) {
		return d, ErrConcurrent
	}
	mode := rule.Mode()
	isOff := mode == bucket.Off
	if isOff && receipt == (bucket.Receipt{}) {
		charge.Tokens = 0 // a request of just now was free
	}
	if isOff || receipt.IsFree() { // nothing is charged
		tokens = min(tokens, charge.Tokens)
	}
	if tokens > charge.Tokens && !canOwe(rule) {
		return d, ErrNoDebt
	}
	r := request{Request: store.Request{Op: store.Settle, Tokens: tokens, Receipt: charge}, mode: mode}
	var v store.Verdict
	switch {
	case isOff && tokens == charge.Tokens: // needs no owner, who may be the reason for the mode
	case !charge.Degraded || tokens >= charge.Tokens || !n.refundDegraded(&r, rule, key, &v):
		err = n.change(ctx, rule, key, &r, &v)
	}
	if errors.Is(err, ErrNoOwner) && tokens > charge.Tokens {
		n.decideByShare(r.Request, n.now(), &v)
		r.Tokens -= charge.Tokens
		n.ownership.Note(&r.Request, r.id, n.now())
		v, err = store.Verdict{Allowed: true, Degraded: true}, nil
	}
	if err == nil {
		n.writeDecision(&d, rule, &r, &v)
		if d.Receipt = receipt; !receipt.IsFree() {
			opaque.Receipt(&d.Receipt).Record(n.now()-r.Receipt.Age, tokens, v.Degraded)
		}
	}
	return d, err
}

// canOwe reports whether all limits of a rule can have a debt.
func canOwe(rule *bucket.Rule) bool {
	return !slices.ContainsFunc(rule.Limits(), func(l bucket.Limit) bool { return l.Algorithm == bucket.SlidingLog })
}

// Refund gives the tokens of a decision back to key, except tokens that have come back by
// themselves. Use the Receipt of the decision once. The zero Receipt refunds nothing.
//
// Windows and logs are exact. A token bucket gives back the share 1 - age/T of the charge. T is the
// time in which an empty bucket becomes full.
//
// Other replicas may deny the key for up to 0.5 s longer, because denials are cached. After a
// crash of the owner, refunds of charges before the crash are ignored. Refund returns within a
// second. An error that wraps ErrNoOwner says that the refund may be lost. The other errors are
// ErrClosed and those of Take.
func (n *Node) Refund(ctx context.Context, rule *bucket.Rule, key string, receipt bucket.Receipt) error {
	if receipt.Tokens() == 0 || receipt.IsFree() {
		return n.check(ctx, rule, 0)
	}
	_, err := n.Settle(ctx, rule, key, receipt, 0)
	return err
}

// refundDegraded refunds a charge that this replica has admitted without the owner. The result is
// false if the owner has a report about the charge, or if the standby has admitted the charge.
func (n *Node) refundDegraded(r *request, rule *bucket.Rule, key string, v *store.Verdict) bool {
	now := n.now()
	r.Rule, r.Digest = opaque.Rule(rule).Compiled, n.digest(rule, key)
	n.decideByShare(r.Request, now, v)
	v.Degraded = true
	return n.ownership.Cancel(&r.Request, now)
}

// Reset makes every bucket of key full, under all limits and penalties of the rule.
//
// Other replicas may deny the key for up to 0.5 s longer, because denials are cached. Charges
// that were made without the owner, and are reported after the Reset, still count. Reset returns
// within a second. An error that wraps ErrNoOwner says that the reset may be lost; try again.
// The other errors are ErrClosed and those of Take.
func (n *Node) Reset(ctx context.Context, rule *bucket.Rule, key string) error {
	return n.change(ctx, rule, key, &request{Request: store.Request{Op: store.Reset}}, new(store.Verdict))
}

// changeTime is the time for a settlement, a block or a reset. The time is longer than a caller of Take waits,
// because no failure policy can replace the owner's answer.
const changeTime = time.Second

// change sends a settlement, a block or a reset to the owner until the owner answers. The request keeps its
// id, so a repeated request has one effect.
func (n *Node) change(ctx context.Context, rule *bucket.Rule, key string, r *request, v *store.Verdict) (err error) {
	defer n.recoverChange(&err)
	if err := n.check(ctx, rule, 0); err != nil {
		return err
	}
	if rule = n.InForce(rule); isConcurrent(rule) {
		return ErrConcurrent
	}
	r.Rule, r.Digest = opaque.Rule(rule).Compiled, n.digest(rule, key)
	end := n.now() + int64(changeTime)
	if deadline, ok := ctx.Deadline(); ok {
		end = min(end, int64(deadline.Sub(n.started)))
	}
	if r.Op == store.Reset {
		n.decideByShare(r.Request, n.now(), v)
	}
	r.aged = n.now()
	for r.asked = r.aged; r.asked < end; r.asked = n.now() {
		if n.closed.Load() {
			return ErrClosed
		}
		r.expire = n.expiry(ctx, r.asked)
		isDone := n.decideAsNewOwner(r, r.asked, v)
		if !isDone && r.Receipt.Degraded { // the standby may have admitted the charge, and reports the charge before the refund
			r.silent = n.ownership.Owner(r.Digest.Partition())
			isDone, _ = n.askAsStandby(n.standby(r), r, v)
		}
		if isDone || n.askOwner(ctx, r, v) || n.askStandby(r, v) {
			n.denials.Remove(r.Digest, n.now())
			return nil
		}
		time.Sleep(firstPause) // also after a cancellation, which has no effect here
	}
	return ErrNoOwner
}

// age brings the age of the receipt up to date, before each attempt. With an old age a refund would free too much.
func (r *request) age(now int64) {
	if r.Receipt.Tokens > 0 {
		r.Receipt.Age, r.aged = r.Receipt.Age+now-r.aged, now
	}
}
