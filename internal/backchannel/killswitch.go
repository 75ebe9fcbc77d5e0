package backchannel

import (
	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/opaque"
)

// KillSwitchSpares reports whether a rule keeps its mode under the kill switch.
//
// An operator uses the kill switch when limits deny good clients. The switch must not also flood a provider,
// start all queued jobs at once, or open a login to password guessing. So the following stay enforced:
//
//   - concurrency limits, and rules that fail closed;
//   - the calls of package outgoing;
//   - Node.Wait, which paces the service's own work, unless a middleware waits for a client;
//   - Node.AdmitJob.
func KillSwitchSpares(rule *bucket.Rule) bool {
	failsClosed := rule.FailurePolicy() == bucket.Deny
	return opaque.IsConcurrent(rule) || failsClosed || opaque.Rule(rule).IsSpared
}

type memoKey struct{}

// Spared returns a copy of rule that the kill switch leaves enforced. The copy shares the rule's buckets, and
// all other overrides apply to both. The rule must not be nil or the zero Rule.
func Spared(rule *bucket.Rule) *bucket.Rule {
	if opaque.Rule(rule).IsSpared {
		return rule
	}
	return opaque.Remember(opaque.Rule(rule).Memo, memoKey{}, func() *bucket.Rule {
		marked := *rule
		data := opaque.Rule(&marked)
		data.IsSpared, data.Memo = true, new(opaque.Memo)
		return &marked
	})
}
