package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/opaque"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/transport"
)

// Errors of Take, besides the errors of the context.
var (
	// ErrNilRule: the rule is nil or the zero Rule.
	ErrNilRule = errors.New("cluster: rule is nil or empty; make a rule with bucket.NewRule")
	// ErrBadCost: the number of tokens is negative.
	ErrBadCost = errors.New("cluster: tokens must be at least 0")
	// ErrConcurrent: the rule limits the number of running requests.
	ErrConcurrent = errors.New("cluster: the rule limits concurrency; use Acquire")
)

// Take charges tokens to key if every limit of the rule has them, counted over all replicas.
// A request usually costs 1 token. A request for 0 tokens is decided and charges nothing.
//
// Take returns within Config.RequestTimeout, and before the deadline of ctx if more than 2 ms
// are left. A cancellation during the wait has no effect. If no replica that knows the key
// answers in time, the failure policy of the rule decides. Such a decision is Degraded, and
// not an error. The errors are ErrNilRule, ErrBadCost, ErrConcurrent, and the error of a ctx that
// is already done. Take is safe for concurrent use.
func (n *Node) Take(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (d bucket.Decision, err error) {
	err = n.decide(ctx, &d, rule, key, tokens, store.Take, takeOptions{})
	return d, err
}

// TakeAtMost charges as many tokens to key as every limit of the rule has, but at most the given
// number. Receipt.Tokens of the Decision says how many tokens the caller can use. Without a single token
// the request is denied. Otherwise the documentation of Take applies.
func (n *Node) TakeAtMost(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (d bucket.Decision, err error) {
	err = n.decide(ctx, &d, rule, key, tokens, store.Take, takeOptions{atMost: true})
	return d, err
}

// Peek returns the decision that Take would return now, without a Receipt. Peek charges
// nothing, neither limits nor penalties. Otherwise the documentation of Take applies.
func (n *Node) Peek(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (d bucket.Decision, err error) {
	err = n.decide(ctx, &d, rule, key, tokens, store.Peek, takeOptions{})
	return d, err
}

// request is a request of a caller of this replica.
type request struct {
	store.Request
	mode        bucket.Mode         // read once, because the mode of the rule can change at any time
	id          transport.ID        // given when the owner is asked; the standby is asked with the same id
	asked       int64               // the time of the request
	answered    int64               // the time of the decision
	aged        int64               // the time at which Receipt.Age was right
	expire      int64               // the time by which the caller needs the decision; set when other replicas are asked
	owner       *transport.Exchange // still waits for the owner; nil if the owner can't answer any more
	isSentTwice bool                // a standby was asked, and may have charged the request
	silent      replica.Incarnation // was asked as the owner, and hasn't answered; or 0
}

// takeOptions are the fields of store.Request that few callers set.
type takeOptions struct {
	atMost  bool
	maxWait time.Duration
}

// decide routes the request, and writes the decision to d. d must be zero.
func (n *Node) decide(ctx context.Context, d *bucket.Decision, rule *bucket.Rule, key string, tokens int64, op store.Op, o takeOptions) error {
	isDecided := false
	defer func() {
		if !isDecided { // recover alone costs 3 % of a local decision
			n.decideAfterPanic(recover(), d, rule)
		}
	}()
	if rule == nil || opaque.Rule(rule).Compiled == nil || tokens < 0 || ctx.Err() != nil {
		return cmp.Or(n.check(ctx, rule, tokens), ErrConcurrent)
	}
	rule = n.InForce(rule)
	var r request // a composite literal would be built elsewhere and then copied
	waits := o.maxWait > 0
	r.Rule, r.Digest, r.Tokens, r.Op = opaque.Rule(rule).Compiled, n.digest(rule, key), tokens, op
	r.AtMost, r.MaxWait, r.mode = o.atMost, o.maxWait, rule.Mode()
	if waits && (r.mode != bucket.Enforce || rule.IsLowPriority()) {
		r.MaxWait = 0 // a request reserves no turn if nobody waits, or if others have their turns first
	}
	r.asked = n.now()
	r.answered = r.asked

	var v store.Verdict
	var path Path
	switch {
	case r.mode == bucket.Off: // every request passes, and nothing is charged
		path = PathOff
	case n.decideAsOwner(&r, r.asked, &v): // this replica owns the partition
		path = PathLocal
	case n.denials.Decide(&r.Request, r.asked, &v): // the owner has denied the same request lately
		path = PathDenied
	case n.askOwner(ctx, &r, &v): // one message, half of the time that is left
		path = PathForwarded
	case n.askStandby(&r, &v): // passes the request on to the owner, or decides by its copy
		if path = PathStandby; !v.Degraded {
			path = PathForwarded
		}
	default:
		n.applyPolicy(&r, rule.FailurePolicy(), &v) // a local share, allow or deny
		path = PathPolicy
	}
	n.writeDecision(d, rule, &r, &v)
	if waits && !d.Allowed && checkWait(ctx, d.RetryAfter) == nil {
		return nil // Wait asks again, and counts as one request
	}
	n.count(d, rule, key, &r, path)
	isDecided = true
	return nil
}

// writeDecision translates the verdict into the words of the rule.
func (n *Node) writeDecision(d *bucket.Decision, rule *bucket.Rule, r *request, v *store.Verdict) {
	// The flags are apart, or the compiler would read both at once, and the processor would wait for their writes.
	d.Allowed, d.Remaining, d.Degraded = v.Allowed, v.Remaining, v.Degraded
	d.RetryAfter, d.ResetAfter, d.Delay = v.RetryAfter, v.ResetAfter, v.Delay
	complete(d, rule, int(v.Limit), r.mode)
	switch {
	case r.Op != store.Take || !d.Allowed:
	case !v.Allowed || v.Charged < min(r.Tokens, 1):
		opaque.Receipt(&d.Receipt).RecordFree(r.Tokens)
	default:
		charged := r.answered + v.Late // with an earlier time, the charge could seem older than its window
		if r.MaxWait > 0 {             // until its turn, a request can give all back
			charged += int64(v.Delay)
		}
		opaque.Receipt(&d.Receipt).Record(charged, v.Charged, v.Degraded)
	}
}

// digest returns the identity of the key's buckets.
func (n *Node) digest(rule *bucket.Rule, key string) store.Digest {
	return n.digestKey.Load().Digest(&opaque.Rule(rule).NameHash, key)
}

func (n *Node) check(ctx context.Context, rule *bucket.Rule, tokens int64) error {
	switch {
	case isEmpty(rule):
		return ErrNilRule
	case tokens < 0:
		return fmt.Errorf("%w, not %d", ErrBadCost, tokens)
	}
	return ctx.Err()
}

func isEmpty(rule *bucket.Rule) bool { return rule == nil || rule.Name() == "" }

// returnTime is reserved for the way back to the caller: inaccurate timers and the failure
// policy.
const returnTime = int64(2 * time.Millisecond)

// expiry returns the time at which the caller must have the decision, on the node's clock.
func (n *Node) expiry(ctx context.Context, now int64) int64 {
	expire := now + int64(n.config.RequestTimeout)
	if deadline, ok := ctx.Deadline(); ok {
		expire = min(expire, int64(deadline.Sub(n.started)))
	}
	return expire - returnTime
}
