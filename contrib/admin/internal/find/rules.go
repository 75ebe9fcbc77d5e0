package find

import (
	"cmp"
	"maps"
	"slices"

	"github.com/shoal-dev/shoal/bucket"
)

// Rules returns the known rules, each once and at normal priority.
func (f *Finder) Rules() []*bucket.Rule {
	routes := slices.CompactFunc(f.rulesWithKeySources(), func(a, b route) bool { return a.Rule == b.Rule })
	rules, seen := make([]*bucket.Rule, 0, len(routes)), make(map[string]bool, len(routes))
	for _, e := range routes {
		rule := WithoutPriority(e.Rule)
		if id := rule.String(); !seen[id] {
			rules, seen[id] = append(rules, rule), true
		}
	}
	return rules
}

// RulesNamed returns the known rules with the given name, including their plans, or all known rules
// if name is "".
func (f *Finder) RulesNamed(name string) []*bucket.Rule {
	return slices.DeleteFunc(f.Rules(), func(r *bucket.Rule) bool { return !MatchesName(r, name) })
}

// GroupByName maps each name of a rule or a plan to the rules that it selects.
func GroupByName(rules []*bucket.Rule) map[string][]*bucket.Rule {
	groups := map[string][]*bucket.Rule{}
	for _, rule := range rules {
		for _, name := range NamesOf(rule) {
			groups[name] = append(groups[name], rule)
		}
	}
	return groups
}

// NamesOf returns the names that select a rule: "api" and "api@gold" for a plan, or only "api" for a rule
// without a plan.
func NamesOf(rule *bucket.Rule) []string {
	return slices.Compact([]string{rule.Name(), rule.FullName()})
}

// MatchesName reports whether name selects rule. A rule's name also selects its plans, and ""
// selects all rules.
func MatchesName(rule *bucket.Rule, name string) bool {
	return slices.Contains([]string{"", rule.Name(), rule.FullName()}, name)
}

// WithoutPriority returns the normal-priority version of rule, which is the version that operators
// change.
func WithoutPriority(rule *bucket.Rule) *bucket.Rule {
	if rule.IsLowPriority() {
		return rule.LowPriority(0)
	}
	return rule
}

// NoPlan is the value of PlanField for customers who have the rule without a plan, such as api rather than
// api@gold.
const NoPlan = "@"

// PlanOf returns the value of PlanField that selects a rule.
func PlanOf(rule *bucket.Rule) string { return cmp.Or(rule.Plan(), NoPlan) }

// Plans returns the values of PlanField among which an operator can choose, sorted. It includes the plans of
// a rule only if that rule has more than one.
func Plans(rules []*bucket.Rule) []string {
	first, plans := map[string]string{}, map[string]bool{}
	for _, rule := range rules {
		name, plan := rule.Name(), PlanOf(rule)
		if first[name] = cmp.Or(first[name], plan); first[name] != plan {
			plans[first[name]], plans[plan] = true, true
		}
	}
	return slices.Sorted(maps.Keys(plans))
}
