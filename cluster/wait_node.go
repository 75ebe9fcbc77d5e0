package cluster

import (
	"context"
	"errors"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/routing"
	"github.com/shoal-dev/shoal/cluster/internal/waiting"
	"github.com/shoal-dev/shoal/internal/opaque"
	"github.com/shoal-dev/shoal/internal/store"
)

// waitingNode implements waiting.Node and backchannel.Turns.
type waitingNode struct{ *Node }

func (n waitingNode) Ask(ctx context.Context, c bucket.Charge, op store.Request) (answer waiting.Answer, err error) {
	defer n.recoverDecision(&answer.Decision, c.Rule)
	op.Tokens = c.Tokens
	r := n.newRequest(n.newRuleAndKey(c.Rule, c.Key), &op)
	if r.rule.Mode() != bucket.Enforce { // nobody waits
		r.Caller, r.MaxWait = store.Impatient, 0
	}
	a, err := n.route(ctx, &r)
	if err != nil {
		return answer, err
	}
	if r.Op == store.Take {
		n.meter.recordAnswer(&r, c.Key, a)
	}
	n.setDecision(&answer.Decision, &r, &a)
	answer.HasPlace = a.Verdict.HasPlace
	return answer, nil
}

func (n waitingNode) Count(c bucket.Charge, d bucket.Decision) {
	if d.Path != bucket.PathNone { // a decision after a panic has no path
		n.meter.countDecision(n.newRuleAndKey(c.Rule, c.Key), c.Key, &d)
	}
}

func (n waitingNode) Leave(ctx context.Context, c bucket.Charge, serial uint64) {
	defer n.recoverAsError(new(error))
	n.router.Leave(ctx, n.newRequest(n.newRuleAndKey(c.Rule, c.Key), &store.Request{Place: store.Place{Serial: serial}}).Request)
}

func (n waitingNode) IsBlocked(ctx context.Context, c bucket.Charge) (bool, error) {
	s := n.newRuleAndKey(c.Rule, c.Key)
	r := n.resolve(s)
	if n.blockedFor(r) > 0 {
		return true, nil
	}
	u, err := n.fetchLimitUsage(ctx, r.rule, s.digest, 0)
	if errors.Is(err, bucket.ErrNoOwner) {
		return false, nil
	}
	return u.Blocked > 0, err
}

// TakeAuxiliary derives the auxiliary bucket's digest by changing only the lowest bits of the key's digest.
// The partition and the tag of the rule stay the same, so the bucket has the key's owner, and its memory
// counts toward the key's rule.
func (n waitingNode) TakeAuxiliary(ctx context.Context, c bucket.Charge, number uint64, rule *bucket.Rule, tokens int64) (d bucket.Decision, err error) {
	defer n.recoverDecision(&d, c.Rule)
	digest := n.digest(c.Rule, c.Key)
	digest.Lo ^= number
	r := routing.Pending{Request: store.Request{Op: store.Take, Rule: opaque.Rule(rule).Compiled, Digest: digest, Tokens: tokens}, AskedAt: n.now()}
	a, err := n.router.Decide(ctx, &r, rule)
	return newDecision(rule, a.Verdict), err
}

func (n waitingNode) OverridesChanged() <-chan struct{} { return n.resolver.Changed() }

func (n waitingNode) Closing() <-chan struct{} { return n.life.ctxUntil[leaving].Done() }
