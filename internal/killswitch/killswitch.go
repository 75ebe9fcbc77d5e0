// Package killswitch says which rules the kill switch leaves alone.
//
// An operator uses the switch when limits deny good clients. It must not also flood a provider,
// start all queued jobs at once, or open a login to guessing.
package killswitch

import (
	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/opaque"
)

// Spares reports whether a rule keeps its mode under the kill switch.
func Spares(rule *bucket.Rule) bool {
	_, isConcurrent := rule.Concurrent()
	failsClosed := rule.FailurePolicy() == bucket.Deny
	return isConcurrent || failsClosed || opaque.Rule(rule).IsOutgoing
}

type memoKey struct{}

// Outgoing returns a copy of a rule for calls to a provider, which the kill switch spares. Both
// share their buckets and all other overrides. The rule must not be nil or the zero Rule.
func Outgoing(rule *bucket.Rule) *bucket.Rule {
	return opaque.Remember(opaque.Rule(rule).Memo, memoKey{}, func() *bucket.Rule {
		marked := *rule
		data := opaque.Rule(&marked)
		data.IsOutgoing, data.Memo = true, new(opaque.Memo)
		return &marked
	})
}
