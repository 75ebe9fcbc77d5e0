package rules

import (
	"strconv"

	"go.yaml.in/yaml/v4"

	"github.com/shoal-dev/shoal/bucket"
)

// probe is the name of rules that only check a part of a rule.
const probe = "probe"

// rules reads the root of a document.
func (p *parser) rules(root *yaml.Node, set *Set) {
	if !p.plain(root, place{}) {
		return
	}
	if root.Kind != yaml.MappingNode {
		p.fault(root, place{}, "expected the field rules: with the rules, not a %s", kindName(root))
		return
	}
	found := false
	for f := range p.fields(root, place{}) {
		if f.name != "rules" {
			p.fault(f.key, place{}, "unknown field %q; a file has only rules", shorten(f.name))
			continue
		}
		found = true
		p.ruleList(f.value, set)
	}
	if !found {
		p.fault(root, place{}, "no field rules; write rules: and below the rules")
	}
}

// ruleList reads the value of the field rules.
func (p *parser) ruleList(n *yaml.Node, set *Set) {
	at := place{field: "rules"}
	if !p.plain(n, at) {
		return
	}
	if n.Kind != yaml.MappingNode || len(n.Content) == 0 {
		p.fault(n, at, "no rules; write the name and the limits of each rule, such as login: 5/second")
		return
	}
	for f := range p.fields(n, at) {
		rule := p.rule(f)
		if rule == nil {
			continue
		}
		mode := rule.Mode()
		_ = rule.SetMode(bucket.Enforce) // removes the mode from the text
		text := rule.String()
		_ = rule.SetMode(mode)
		set.names = append(set.names, f.name)
		set.entries[f.name] = entry{rule, text, mode}
	}
}

// rule reads one rule. After a fault the result is nil.
func (p *parser) rule(f field) *bucket.Rule {
	before, at := p.count, place{rule: f.name}
	if _, err := bucket.ParseRule(f.name, "1/second"); err != nil {
		p.addError(f.key, at, err)
	}
	if !p.plain(f.value, at) {
		return nil
	}
	var rule *bucket.Rule
	var err error
	switch f.value.Kind {
	case yaml.MappingNode:
		limits, opts := p.ruleFields(f, at)
		if p.count > before {
			return nil
		}
		rule, err = bucket.NewRule(f.name, limits, opts...)
	default:
		text, ok := p.text(f.value, at)
		if !ok || p.count > before {
			return nil
		}
		rule, err = bucket.ParseRule(f.name, text)
	}
	if err != nil {
		p.addError(f.value, at, err)
		return nil
	}
	return rule
}

// ruleFields reads a rule in the long form.
func (p *parser) ruleFields(rule field, at place) (limits []bucket.Limit, opts []bucket.RuleOption) {
	found := false
	for f := range p.fields(rule.value, at) {
		part := at.part(f.name)
		switch f.name {
		case "limits":
			found = true
			limits = p.limits(f.value, part)
		case "penalty":
			for _, l := range p.limits(f.value, part) {
				opts = append(opts, bucket.WithPenalty(l))
			}
		case "slack":
			if text, ok := p.text(f.value, part); ok {
				tokens, err := strconv.ParseInt(text, 10, 64)
				if err != nil {
					p.fault(f.value, part, "%q is no number of tokens; write it as in slack: 100", shorten(text))
				}
				opts = append(opts, bucket.WithSlack(tokens))
			}
		case "policy":
			if text, ok := p.text(f.value, part); ok {
				var policy bucket.FailurePolicy
				if err := policy.Set(text); err != nil {
					p.addError(f.value, part, err)
				}
				opts = append(opts, bucket.WithFailurePolicy(policy))
			}
		case "mode":
			if text, ok := p.text(f.value, part); ok {
				var mode bucket.Mode
				if err := mode.Set(text); err != nil {
					p.addError(f.value, part, err)
				}
				opts = append(opts, bucket.WithMode(mode))
			}
		default:
			p.fault(f.key, at, "unknown field %q; a rule has limits, penalty, slack, policy and mode", shorten(f.name))
		}
	}
	if !found {
		p.fault(rule.key, at, "no field limits; give at least one limit, such as limits: 5/second")
	}
	return limits, opts
}
