package outgoing

import (
	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/backchannel"
	"github.com/shoal-dev/shoal/internal/catalog"
)

// register returns a copy of l whose rules are exempt from the admin page's kill switch. The switch lets
// the service's own clients through, and must not flood a provider as well. register also adds the rules
// to the limiter's catalog, so that an operator can override each rule by name on the admin page.
func (l limits) register() limits {
	register := func(rule *bucket.Rule) *bucket.Rule {
		// Leave an invalid zero Rule as it is, so that the limiter returns its usual error for the rule.
		if rule == nil || rule.Name() == "" {
			return rule
		}
		rule = backchannel.Spared(rule)
		catalog.Add(l.limiter, catalog.Entry[*bucket.Rule]{Rule: rule, Source: providerKeySource()})
		return rule
	}
	l.rule, l.requestsRule, l.concurrencyRule = register(l.rule), register(l.requestsRule), register(l.concurrencyRule)
	return l
}

// providerKeySource describes the key of outgoing calls, so that an operator can look up a provider
// on the admin page.
func providerKeySource() catalog.Source {
	return catalog.SingleField("provider", func(key string) (string, error) { return key, nil })
}
