package cluster

import (
	"math"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/transport"
)

// denyRetry is the RetryAfter of the policy Deny. After a crash, another replica owns the
// partition by then.
const denyRetry = time.Second

// applyPolicy decides by the failure policy. id is the id under which other replicas were asked,
// or zero.
func (n *Node) applyPolicy(policy bucket.FailurePolicy, r store.Request, id transport.ID) answer {
	now := n.now()
	var v store.Verdict
	switch policy {
	case bucket.Allow:
		v.Allowed = true
	case bucket.Deny:
		v.RetryAfter = denyRetry
	case bucket.LocalShare:
		v = n.decideByShare(r, now)
		if v.Charged > 0 {
			n.ownership.Note(&r, id, v.Charged, now)
		}
		if v.RetryAfter == math.MaxInt64 { // too much for a share, but perhaps not for the limit
			v.RetryAfter = denyRetry
		}
	}
	v.Degraded = true
	if !v.Allowed {
		v.Reason = store.ByPolicy
	}
	return answer{decided, v, PathPolicy, now}
}

// decideByShare decides a request by this replica's share of the rule: the limits divided by the
// number of replicas.
func (n *Node) decideByShare(r store.Request, now clock.Instant) (v store.Verdict) {
	r.Rule = r.Rule.Share(n.replicas())
	n.shares.DecideCopy(&r, now, &v)
	return v
}

// replicas returns the number of replicas, at least 1.
func (n *Node) replicas() int {
	return max(1, n.config.MinReplicas, len(n.members.Roster().Members))
}
