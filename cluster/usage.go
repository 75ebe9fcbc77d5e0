package cluster

import (
	"cmp"
	"context"
	"sync"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/opaque"
	"github.com/shoal-dev/shoal/internal/store"
)

// Usage returns what key has used under each limit of the rule, and whether it is blocked. It changes
// nothing, and works in every mode. The limits are read at about the same time, but not atomically.
//
// Like Peek, Usage asks the owner and then the standby, and returns within Config.RequestTimeout. If
// neither answers, the error is ErrNoOwner, because no failure policy knows the usage. The other errors
// are ErrClosed and those of Take. Usage is safe for concurrent use.
func (n *Node) Usage(ctx context.Context, rule *bucket.Rule, key string) (bucket.Usage, error) {
	if err := n.checkRate(ctx, rule, 0); err != nil {
		return bucket.Usage{}, err
	}
	rule = n.InForce(rule)
	data, digest := opaque.Rule(rule), n.digest(rule, key)

	// An answer has room for one limit. The requests travel together.
	verdicts, errs := make([]store.Verdict, len(data.Limits)), make([]error, len(data.Limits))
	var requests sync.WaitGroup
	for i := range data.Limits {
		requests.Go(func() {
			verdicts[i], errs[i] = n.inspect(ctx, store.Request{Op: store.Inspect, Rule: data.Compiled, Digest: digest, Tokens: int64(i)})
		})
	}
	requests.Wait()
	if err := cmp.Or(errs...); err != nil {
		return bucket.Usage{}, err
	}

	var usage bucket.Usage
	for i, l := range data.Limits {
		u := verdicts[i].Usage()
		one := bucket.LimitUsage{Limit: l, Used: u.Used, Remaining: max(0, l.Capacity()-u.Used), Debt: u.Debt, ResetAfter: u.ResetAfter}
		if i < len(data.Limits)-data.Compiled.Penalties {
			usage.Limits = append(usage.Limits, one)
		} else {
			usage.Penalties = append(usage.Penalties, one)
		}
		usage.BlockedFor = max(usage.BlockedFor, u.Blocked)
		usage.Shared = usage.Shared || u.IsShared
		usage.Degraded = usage.Degraded || verdicts[i].Degraded
	}
	return usage, nil
}

// inspect routes a request like a Peek, but without cached denials and without the failure policy.
func (n *Node) inspect(ctx context.Context, r store.Request) (v store.Verdict, err error) {
	defer n.recoverChange(&err)
	now := n.now()
	if n.decideIfOwner(&r, now, &v) {
		return v, nil
	}
	q := n.newQuestion(r, now)
	a := q.askOthers(ctx)
	switch {
	case a.result == decided:
		return a.verdict, nil
	case a.result == abandoned:
		return v, ctx.Err()
	case n.life.phase().hasStopped():
		return v, ErrClosed
	}
	return v, ErrNoOwner
}
