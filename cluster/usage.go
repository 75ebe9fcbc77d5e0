package cluster

import (
	"cmp"
	"context"
	"sync"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/opaque"
	"github.com/shoal-dev/shoal/internal/store"
)

// Usage returns what key has used under each limit of the rule, and whether it is blocked. It
// changes nothing, and works in every mode. The limits are read at about the same time, but not
// atomically.
//
// Like Peek, Usage asks the owner and then the standby, and returns within Config.RequestTimeout.
// If neither answers, the error is bucket.ErrNoOwner, because no failure policy knows the usage.
// The other errors are bucket.ErrNotRestored, bucket.ErrClosed and those of Take. Usage is safe for
// concurrent use.
func (n *Node) Usage(ctx context.Context, rule *bucket.Rule, key string) (bucket.Usage, error) {
	if err := n.checkRateArgs(ctx, rule, 0); err != nil {
		return bucket.Usage{}, err
	}
	if n.lacksSnapshots() {
		return bucket.Usage{}, bucket.ErrNotRestored
	}
	s := n.newRuleAndKey(rule, key)
	r := n.resolve(s)
	data := opaque.Rule(r.rule)

	// An answer describes only one limit, so send a request for each limit, concurrently.
	usages, errs := make([]store.Usage, len(data.Limits)), make([]error, len(data.Limits))
	var requests sync.WaitGroup
	for i := range data.Limits {
		requests.Go(func() { usages[i], errs[i] = n.fetchLimitUsage(ctx, r.rule, s.digest, i) })
	}
	requests.Wait()
	if err := cmp.Or(errs...); err != nil {
		return bucket.Usage{}, err
	}

	usage := bucket.Usage{BlockedFor: n.blockedFor(r)}
	for i, l := range data.Limits {
		u := usages[i]
		if u.IsUnknown {
			return bucket.Usage{}, bucket.ErrNotRestored
		}
		one := bucket.LimitUsage{Limit: l, Used: u.Used, Remaining: max(0, l.Capacity()-u.Used), Debt: u.Debt, ResetAfter: u.ResetAfter}
		if i < len(data.Limits)-data.Compiled.Penalties {
			usage.Limits = append(usage.Limits, one)
		} else {
			usage.Penalties = append(usage.Penalties, one)
		}
		usage.BlockedFor = max(usage.BlockedFor, u.Blocked)
		usage.Shared = usage.Shared || u.IsShared
		usage.Degraded = usage.Degraded || u.Degraded
	}
	return usage, nil
}

// fetchLimitUsage returns the usage of a key under one limit or penalty of the rule. The request is
// routed like a Peek, but without cached denials and without the failure policy.
func (n *Node) fetchLimitUsage(ctx context.Context, rule *bucket.Rule, digest store.Digest, limitIndex int) (u store.Usage, err error) {
	defer n.recoverAsError(&err)
	r, now := store.InspectRequest(opaque.Rule(rule).Compiled, digest, limitIndex), n.now()
	var v store.Verdict
	if n.decideIfOwner(&r, now, &v) {
		return v.Usage(), nil
	}
	f := n.newForwarder(r, now)
	a := f.askOthers(ctx)
	switch {
	case a.result == decided:
		return a.verdict.Usage(), nil
	case a.result == abandoned:
		return u, ctx.Err()
	case n.life.phase().hasStopped():
		return u, bucket.ErrClosed
	}
	return u, bucket.ErrNoOwner
}
