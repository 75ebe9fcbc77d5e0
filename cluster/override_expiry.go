package cluster

import (
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/opaque"
	"github.com/shoal-dev/shoal/internal/store"
)

// capRetryAfter returns the RetryAfter of a denied request. If an override expires sooner, and the
// request may pass afterwards, the result is the time until that expiry. A customer whose monthly
// quota is lowered for ten minutes must not be sent away for a month.
func (n *Node) capRetryAfter(r *request, denial *store.Verdict) time.Duration {
	for e := r.terms.NextExpiry; e != nil; e = e.Next {
		if mayLiftDenial(e.Then, r, denial) {
			rest := time.Unix(0, e.At).Sub(n.clock.Wall())
			return min(denial.RetryAfter, max(time.Millisecond, rest))
		}
	}
	return denial.RetryAfter
}

// mayLiftDenial reports whether r may pass under later, the rule that will apply after an override
// has expired: because later isn't enforced, or has a higher value for the limit that denied r. A
// denial doesn't say by how much the key exceeds its limit, so a higher limit may still be too low.
func mayLiftDenial(later *bucket.Rule, r *request, denial *store.Verdict) bool {
	if r.rule.Mode() == bucket.Enforce && later.Mode() != bucket.Enforce {
		return true
	}
	if denial.Reason == store.ByBlock || r.Tokens > later.Capacity() {
		return false
	}
	now, then := opaque.Rule(r.rule).Limits[denial.Limit], opaque.Rule(later).Limits[denial.Limit]
	return then.Count > now.Count || then.Capacity() > now.Capacity()
}
