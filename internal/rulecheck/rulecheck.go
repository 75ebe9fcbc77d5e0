// Package rulecheck lets the sidecar put a condition of its own on the rules of a rules.File, without an
// exported option. A rule that fails the condition makes the file invalid like any other mistake, so a
// reload keeps the previous rules.
package rulecheck

import "github.com/shoal-dev/shoal/bucket"

// Condition is embedded in rules.Options. The zero value accepts every rule. It has no exported fields
// or methods, because those would become part of rules.Options.
type Condition struct{ check func(*bucket.Rule) error }

// Holder is a pointer to a type that embeds a Condition.
type Holder interface{ condition() *Condition }

func (c *Condition) condition() *Condition { return c }

// Set makes check the condition of h. check returns an error that names the problem and its remedy, or
// nil if it accepts the rule.
func Set(h Holder, check func(*bucket.Rule) error) { h.condition().check = check }

// Check returns an error if a rule fails the condition.
func Check(c Condition, rule *bucket.Rule) error {
	if c.check == nil {
		return nil
	}
	return c.check(rule)
}
