package outgoing

import (
	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/backchannel"
	"github.com/shoal-dev/shoal/internal/catalog"
)

// register returns a copy of l whose rules are exempt from the kill switch. It also adds the rules
// to the catalog, so that an operator can override each by name on the admin page.
func (l limits) register() limits {
	register := func(rule *bucket.Rule) *bucket.Rule {
		if rule == nil || rule.Name() == "" { // the limiter returns an error for the zero Rule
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
