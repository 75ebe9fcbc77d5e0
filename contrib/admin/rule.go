package admin

import (
	"slices"
	"strings"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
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
	// Allowed and Denied count the decisions at this replica.
	Allowed, Denied int64
	// Overridden describes how overrides changed the rule.
	Overridden string `json:",omitempty"`
}

func (a *admin) rules() []rule {
	all, decisions := []rule{}, a.node.Metrics().Decisions
	for _, program := range a.allRules() {
		r := a.node.InForce(program, "")
		result := rule{
			Name: r.FullName(), Limits: r.Limits(), Slack: r.Slack(), Mode: r.Mode(), Policy: r.FailurePolicy(),
			Text: strings.TrimSuffix(r.Text(), "; mode "+r.Mode().String()), Program: program.Text(),
			Exceptions: len(exception.List(program)), Overridden: describeDiff(program, r),
		}
		for _, d := range decisions {
			switch {
			case d.Rule != r.FullName():
			case d.Outcome == cluster.Denied:
				result.Denied += d.Count
			default:
				result.Allowed += d.Count
			}
		}
		all = append(all, result)
	}
	slices.SortStableFunc(all, func(a, b rule) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// allRules returns the known rules, without duplicates.
func (a *admin) allRules() (rules []*bucket.Rule) {
	seen := map[string]bool{}
	for _, e := range a.rulesWithKeySources() {
		if id := e.Rule.String(); !seen[id] {
			seen[id] = true
			rules = append(rules, e.Rule)
		}
	}
	return rules
}

// rulesNamed returns the known rules with the given name, including their plans, or all known rules
// if name is "".
func (a *admin) rulesNamed(name string) []*bucket.Rule { return filterByName(a.allRules(), name) }

func filterByName(rules []*bucket.Rule, name string) (found []*bucket.Rule) {
	for _, rule := range rules {
		if matchesName(rule, name) {
			found = append(found, rule)
		}
	}
	return found
}

// matchesName reports whether name selects rule. A rule's name also selects its plans, and ""
// selects all rules.
func matchesName(rule *bucket.Rule, name string) bool {
	return slices.Contains([]string{"", rule.Name(), rule.FullName()}, name)
}

// withoutPriority returns the normal-priority version of rule, which is the version that operators
// see and change.
func withoutPriority(rule *bucket.Rule) *bucket.Rule {
	if rule.IsLowPriority() {
		return rule.LowPriority(0)
	}
	return rule
}
