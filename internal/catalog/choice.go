package catalog

import (
	"sync"
	"sync/atomic"
)

// A Choice is what a replica remembers about the rules with one full name, such as "api@gold", that a service
// chooses request by request. Package ownlimit uses it to notice that customers have different limits under
// that name.
type Choice struct {
	Limits     atomic.Value // the []bucket.Limit of one of these rules, or nil
	ReportedAt atomic.Int64 // when this replica last reported the name to the cluster, in Unix seconds
}

// choices holds up to maxNames Choices.
type choices struct {
	byName sync.Map // maps the full name of a rule to its *Choice
	count  atomic.Int64
}

// ChoiceOf returns the Choice for the full name of a rule, and creates it if necessary. It returns
// nil if the catalog of h has no room for it.
func ChoiceOf[R Rule](h Holder[R], fullName string) *Choice {
	c := &h.catalog().choices
	if known, ok := c.byName.Load(fullName); ok {
		return known.(*Choice)
	}
	if c.count.Load() >= maxNames {
		return nil
	}
	choice, wasKnown := c.byName.LoadOrStore(fullName, new(Choice))
	if !wasKnown {
		c.count.Add(1)
	}
	return choice.(*Choice)
}

// Choices returns the Choices in the catalog of h by the full names of their rules.
func Choices[R Rule](h Holder[R]) map[string]*Choice {
	all := map[string]*Choice{}
	for name, choice := range h.catalog().choices.byName.Range {
		all[name.(string)] = choice.(*Choice)
	}
	return all
}
