package cluster

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/slack"
	"github.com/shoal-dev/shoal/internal/clock"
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
// A higher cost is always charged. If the owner doesn't answer, it gets a report later. The bucket
// may then have a debt: later requests are denied until the debt is paid. A SlidingLog can't have a
// debt, so a higher cost under such a limit is ErrNoDebt. A lower cost is a refund; see Refund.
//
// A debt can last for years, so bound a cost that a client can choose. Reset ends a debt. A bucket that
// keys share for lack of memory is charged at most 3 bursts.
//
// If a limit was lowered, added or removed since the decision, a higher cost is charged under the rule
// that admitted the request, and the Decision shows that rule.
//
// With the zero Receipt the whole cost is charged, and a negative number gives so many tokens back,
// as if they had been charged just now. Requests that passed free of charge stay free; see
// bucket.Receipt.
//
// The Decision is always Allowed, and its Receipt replaces the used Receipt. If the owner was asked,
// the Decision shows the state of the key afterwards.
//
// Settle returns within Config.RequestTimeout. It works even if ctx has ended, because the cost has
// arisen all the same. The errors are ErrNilRule, ErrBadCost, ErrConcurrent, ErrNoDebt, ErrClosed,
// and ErrNoOwner for a lower cost.
func (n *Node) Settle(ctx context.Context, rule *bucket.Rule, key string, receipt bucket.Receipt, tokens int64) (d bucket.Decision, err error) {
	defer n.recoverChange(&err)
	ctx = context.WithoutCancel(ctx)
	s := settlement{key: key, receipt: receipt, now: n.now()}
	s.earlier, s.cost = earlierCharge(receipt, tokens, s.now)
	if err := n.checkRate(ctx, rule, s.cost); err != nil {
		return d, err
	}
	s.rule = n.InForce(rule)
	s.mode = s.rule.Mode()
	switch {
	case s.earlier.Free:
		return s.unchanged(), nil
	case s.cost < s.earlier.Tokens:
		return n.refund(ctx, s)
	}
	return n.chargeMore(ctx, s)
}

// settlement is a call of Settle.
type settlement struct {
	rule    *bucket.Rule
	mode    bucket.Mode // read once, because the mode of the rule can change at any time
	key     string
	receipt bucket.Receipt     // as the caller gave it
	earlier opaque.ReceiptData // the charge that changes
	cost    int64              // replaces earlier.Tokens
	now     clock.Instant
}

// questionFor returns the question that tells the owner the cost.
func (n *Node) questionFor(s settlement) question {
	return n.newQuestion(store.Request{
		Rule: opaque.Rule(s.rule).Compiled, Digest: n.digest(s.rule, s.key),
		Op: store.Settle, Tokens: s.cost, Receipt: s.earlier.Charge(s.now),
	}, s.now)
}

// decision returns the Decision for a verdict, with the receipt for the cost.
func (s settlement) decision(v store.Verdict) bucket.Decision {
	d := newDecision(s.rule, s.mode, v)
	d.Delay = 0 // the verdict has the rest of a block there, which matters only to slack
	next := opaque.Receipt(&d.Receipt)
	next.Record(s.earlier.Time, s.cost, s.earlier.Degraded || v.Degraded)
	next.Report, next.Rule = s.earlier.Report, s.earlier.Rule
	return d
}

// unchanged returns the Decision if there is nothing to tell the owner.
func (s settlement) unchanged() bucket.Decision {
	d := newDecision(s.rule, s.mode, store.Verdict{Allowed: true, Degraded: s.earlier.Degraded})
	d.Receipt = s.receipt
	return d
}

// earlierCharge returns the charge that Settle changes, and the cost that replaces it. The zero
// Receipt stands for a charge of just now.
func earlierCharge(receipt bucket.Receipt, tokens int64, now clock.Instant) (earlier opaque.ReceiptData, cost int64) {
	switch {
	case receipt != (bucket.Receipt{}):
		return *opaque.Receipt(&receipt), tokens
	case tokens < 0:
		return opaque.ReceiptData{Time: now, Tokens: -max(tokens, -math.MaxInt64)}, 0
	}
	return opaque.ReceiptData{Time: now}, tokens
}

// ruleForCost returns the rule under which a higher cost is charged. That is the rule that admitted the
// request, so that the cost becomes no debt under a lower or an added limit. But a raise applies at once.
func ruleForCost(present *bucket.Rule, earlier opaque.ReceiptData) *bucket.Rule {
	admitting, ok := earlier.Rule.(*bucket.Rule)
	if !ok || admitting.Name() != present.Name() {
		return present
	}
	isRaised := opaque.Rule(present).Compiled.Covers(opaque.Rule(admitting).Compiled)
	if isRaised || !canOwe(admitting) {
		return present
	}
	return admitting
}

// canOwe reports whether all limits of a rule can have a debt.
func canOwe(rule *bucket.Rule) bool {
	return !slices.ContainsFunc(rule.Limits(), func(l bucket.Limit) bool { return l.Algorithm == bucket.SlidingLog })
}

// chargeMore raises a charge, or confirms it. If nobody answers, the difference goes into a report. The
// owner may have got the request all the same, but then it knows the id, and doesn't charge twice.
func (n *Node) chargeMore(ctx context.Context, s settlement) (bucket.Decision, error) {
	if s.mode == bucket.Off {
		return s.unchanged(), nil
	}
	if s.cost > s.earlier.Tokens {
		s.rule = ruleForCost(s.rule, s.earlier)
		if !canOwe(s.rule) {
			return bucket.Decision{}, ErrNoDebt
		}
	}
	if n.life.phase().hasStopped() {
		return bucket.Decision{}, ErrClosed
	}
	q := n.questionFor(s)
	if a := q.attemptChange(ctx); a.result == decided {
		return s.decision(a.verdict), nil
	}
	now := n.now()
	n.decideByShare(q.requestAt(now), now)
	n.ownership.Note(&q.request, q.id, s.cost-s.earlier.Tokens, now)
	return s.decision(store.Verdict{Allowed: true, Degraded: true}), nil
}

// Refund gives the tokens of a decision back to key, except tokens that have come back by
// themselves. Use the Receipt of the decision once. The zero Receipt refunds nothing.
//
// Windows and logs are exact. A token bucket gives back the share 1 - age/T of the charge. T is the
// time in which an empty bucket becomes full. Other replicas may deny the key for up to 0.5 s longer,
// because denials are cached.
//
// A refund still works after the partition has moved to another owner. It is ignored if the decision
// was Degraded, or if the owner has crashed or was paused since: the current owner may then lack the
// charge. Metrics.IgnoredRefunds counts such tokens.
//
// Refund returns within Config.RequestTimeout, and works even if ctx has ended. After ErrNoOwner the
// node keeps trying for a second, so don't repeat the call. The other errors are those of Settle.
func (n *Node) Refund(ctx context.Context, rule *bucket.Rule, key string, receipt bucket.Receipt) error {
	if receipt.Tokens() == 0 || receipt.IsFree() {
		return n.check(context.WithoutCancel(ctx), rule, 0)
	}
	_, err := n.Settle(ctx, rule, key, receipt, 0)
	return err
}

// refund lowers a charge.
func (n *Node) refund(ctx context.Context, s settlement) (d bucket.Decision, err error) {
	var a answer
	switch {
	case s.mode == bucket.Off && s.receipt == (bucket.Receipt{}):
		// While a rule is off, nothing is charged. So only a real charge from before can be refunded.
		return s.unchanged(), nil
	case s.earlier.Degraded:
		// A degraded charge is final. Its report may not have reached the owner yet, so the
		// refund would free the tokens of other requests.
		n.refunds.ignored.Add(s.earlier.Tokens - s.cost)
		return s.unchanged(), nil
	case s.earlier.Report != nil:
		a, err = n.refundSlack(ctx, n.questionFor(s), s.earlier.Report.(*slack.Report))
	default:
		a, err = n.sendRefund(ctx, n.questionFor(s))
	}
	if err != nil {
		return d, err
	}
	return s.decision(a.verdict), nil
}

// sendRefund asks the owner, because only the owner can refund. It ignores a refund that is older than its
// unbroken knowledge of the partition; see refundFrom in packages partition and store.
func (n *Node) sendRefund(ctx context.Context, q question) (answer, error) {
	if n.life.phase().hasStopped() {
		return answer{}, ErrClosed
	}
	a := q.attemptChange(ctx)
	if a.result != decided {
		n.refundLater(q)
		return a, ErrNoOwner
	}
	n.refunds.count(&q.request, a.verdict)
	return a, nil
}
