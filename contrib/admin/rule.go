package admin

import (
	"slices"
	"strings"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin/internal/find"
	"github.com/shoal-dev/shoal/contrib/admin/internal/wording"
	"github.com/shoal-dev/shoal/internal/exception"
)

// rule describes a rule on the page and in JSON.
type rule struct {
	Name   string // full name, including the plan
	Limits []bucket.Limit
	Slack  int64 `json:",omitempty"`
	Mode   bucket.Mode
	Policy bucket.FailurePolicy
	// Text is the rule's definition with overrides applied, and Program the definition without.
	Text, Program string
	// Exceptions is the number of the rule's exceptions in the rules file.
	Exceptions int `json:",omitempty"`
	// Allowed and Denied count the decisions at this replica. They are nil for a rule that shares its
	// counters with others; see cluster.DecisionCount.
	Allowed, Denied *int64 `json:",omitempty"`
	// Overridden describes how overrides changed the rule.
	Overridden string `json:",omitempty"`
}

func (a *admin) describeRules(programs []*bucket.Rule) []rule {
	all, counts := []rule{}, a.decisionsByRule()
	_, areCountersShared := counts[""]
	for _, program := range programs {
		r := a.node.InForce(program, "")
		result := rule{
			Name: r.FullName(), Limits: r.Limits(), Slack: r.Slack(), Mode: r.Mode(), Policy: r.FailurePolicy(),
			Text: strings.TrimSuffix(r.Text(), "; mode "+r.Mode().String()), Program: program.Text(),
			Exceptions: exception.Count(program), Overridden: wording.Diff(program, r),
		}
		if c, hasCounters := counts[r.FullName()]; hasCounters || !areCountersShared {
			result.Allowed, result.Denied = &c.allowed, &c.denied
		}
		all = append(all, result)
	}
	return all
}

type decisionCounts struct{ allowed, denied int64 }

// decisionsByRule returns the decisions at this replica by the full name of their rule.
func (a *admin) decisionsByRule() map[string]decisionCounts {
	counts := map[string]decisionCounts{}
	for _, d := range a.node.Metrics().Decisions {
		c := counts[d.Rule]
		if d.Outcome == cluster.Denied {
			c.denied += d.Count
		} else {
			c.allowed += d.Count
		}
		counts[d.Rule] = c
	}
	return counts
}

// sortByName sorts rules by their full names, and returns them.
func sortByName(rules []*bucket.Rule) []*bucket.Rule {
	slices.SortStableFunc(rules, func(a, b *bucket.Rule) int { return strings.Compare(a.FullName(), b.FullName()) })
	return rules
}

// override is a cluster.OverrideInfo as shown on the page and in JSON.
type override struct {
	cluster.OverrideInfo
	// Warning says where and why an override in force has no effect at this replica.
	Warning string `json:",omitempty"`
}

// overrides returns the overrides that are in force or ended in the last week, newest first.
func (a *admin) overrides(known []*bucket.Rule) []override {
	all, byName := []override{}, find.GroupByName(known)
	// A warning takes a check against every plan of the rule, and many keys may have overrides with the same
	// content. The warning doesn't depend on the key, so it is computed once for each content.
	warnings := map[cluster.OverrideInfo]string{}
	for _, o := range slices.Backward(a.node.Overrides()) {
		kind := cluster.OverrideInfo{Rule: o.Rule, Change: o.Change, Block: o.Block, Ended: o.Ended}
		warning, isChecked := warnings[kind]
		if !isChecked {
			warning = wording.OverrideWarning(o, byName[o.Rule])
			warnings[kind] = warning
		}
		if warning != "" && o.Digest != "" {
			warning += " The customer may have another rule; look them up."
		}
		all = append(all, override{o, warning})
	}
	return all
}
