package rules

import (
	"errors"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/shoal-dev/shoal/bucket"
)

// limits reads a rate string, the fields of a limit, or a list with elements of both kinds.
func (p *parser) limits(n *yaml.Node, at place) []bucket.Limit {
	if n.Kind != yaml.SequenceNode {
		return p.limit(n, at)
	}
	if !p.plain(n, at) {
		return nil
	}
	if len(n.Content) == 0 {
		p.fault(n, at, "an empty list; give at least one limit, such as 5/second")
	}
	var limits []bucket.Limit
	for i, item := range n.Content {
		limits = append(limits, p.limit(item, at.item(i))...)
	}
	return limits
}

// limit reads a rate string or the fields of a limit.
func (p *parser) limit(n *yaml.Node, at place) []bucket.Limit {
	if n.Kind == yaml.MappingNode {
		return p.limitFields(n, at)
	}
	text, ok := p.text(n, at)
	if !ok {
		return nil
	}
	rule, err := bucket.ParseRule(probe, text)
	if err != nil {
		p.addError(n, at, err)
		return nil
	}
	hasSettings := rule.Slack() > 0 || rule.FailurePolicy() != bucket.LocalShare || rule.Mode() != bucket.Enforce
	if len(rule.Penalties()) > 0 || hasSettings {
		p.fault(n, at, "expected only limits; penalty, slack, policy and mode are fields of the rule")
		return nil
	}
	return rule.Limits()
}

// limitFields reads the fields of a limit. limitFields makes a rate string from the fields, so that
// fields and rate strings always allow the same limits.
func (p *parser) limitFields(n *yaml.Node, at place) []bucket.Limit {
	if !p.plain(n, at) {
		return nil
	}
	before, name := p.count, ""
	parts := map[string]*part{"count": {}, "per": {before: " per "}, "algorithm": {before: " "}, "burst": {before: " burst "}}
	for f := range p.fields(n, at) {
		switch part := parts[f.name]; {
		case part != nil:
			part.node, part.text = f.value, p.word(f, at.part(f.name))
		case f.name == "name":
			name = p.name(f.value, at.part(f.name))
		default:
			p.fault(f.key, at, "unknown field %q; a limit has name, count, per, burst and algorithm", shorten(f.name))
		}
	}
	if parts["count"].node == nil {
		p.fault(n, at, "no field count; give the number of tokens, such as count: 100")
	}
	if parts["per"].node == nil && parts["algorithm"].node == nil {
		p.fault(n, at, "no field per; give the time for count tokens, such as per: minute or per: 100ms")
	}
	if p.count > before {
		return nil
	}
	limits := p.assemble(n, at, parts["count"], parts["per"], parts["algorithm"], parts["burst"])
	for i := range limits {
		limits[i].Name = name
	}
	return limits
}

// name reads the name of a limit.
func (p *parser) name(n *yaml.Node, at place) string {
	name, ok := p.text(n, at)
	if _, err := bucket.ParseRule(probe, strconv.Quote(name)+" = 1/second"); ok && err != nil {
		p.addError(n, at, err)
	}
	return name
}

// part is one part of a rate string.
type part struct {
	node   *yaml.Node // nil if the field is missing
	before string     // the text between the part before and this part
	text   string
	end    int // the end of the part in the rate string
}

// word reads the value of a field that becomes a part of a rate string.
func (p *parser) word(f field, at place) string {
	text, ok := p.text(f.value, at)
	if !ok {
		return ""
	}
	if f.name == "count" || f.name == "burst" {
		if _, err := strconv.ParseUint(text, 10, 63); err != nil {
			p.fault(f.value, at, "%q is not a whole number up to 9223372036854775807; write only digits, such as 100", shorten(text))
		}
	} else if strings.ContainsAny(text, `,;|:="`) {
		p.fault(f.value, at, "%q has separators; leave out %s", shorten(text), `, ; | : = and "`)
	}
	return text
}

// assemble makes a rate string from the parts, and reads the string. A fault gets the position of
// the part with the mistake, if package bucket names the offset.
func (p *parser) assemble(n *yaml.Node, at place, parts ...*part) []bucket.Limit {
	text := ""
	for _, part := range parts {
		if part.node != nil {
			text += part.before + part.text
		}
		part.end = len(text)
	}
	rule, err := bucket.ParseRule(probe, text)
	if err == nil {
		return rule.Limits()
	}
	if e, ok := errors.AsType[*bucket.ParseError](err); ok && e.Text == text {
		for _, part := range parts {
			if part.node != nil && e.Offset <= part.end {
				n = part.node
				break
			}
		}
	}
	p.addError(n, at, err)
	return nil
}
