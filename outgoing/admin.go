package outgoing

import (
	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/catalog"
	"github.com/shoal-dev/shoal/internal/killswitch"
)

// registered returns the limits with rules that the kill switch spares. It lists them for the admin
// page, where an operator can switch each by its name.
func (l limits) registered() limits {
	register := func(rule *bucket.Rule) *bucket.Rule {
		if rule == nil || rule.Name() == "" { // the limiter reports the zero Rule
			return rule
		}
		rule = killswitch.Outgoing(rule)
		catalog.Add(l.limiter, catalog.Entry[*bucket.Rule]{Rule: rule, Source: providerKey()})
		return rule
	}
	l.rule, l.requests, l.concurrent = register(l.rule), register(l.requests), register(l.concurrent)
	return l
}

// providerKey lets an operator look up the key of a call.
func providerKey() catalog.Source {
	const field = "provider"
	key := func(v catalog.Values) (string, error) { return v[field], nil }
	return catalog.Source{Text: field, Fields: []string{field}, Key: key}
}
