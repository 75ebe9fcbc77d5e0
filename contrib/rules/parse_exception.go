package rules

import (
	"cmp"
	"net/netip"
	"slices"

	"go.yaml.in/yaml/v4"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/exception"
)

// parseExceptions parses the "exceptions" field, and attaches the exceptions to the rules in set.
func (p *parser) parseExceptions(n *yaml.Node, set *Set) {
	if !p.expectMapping(n, "", "the name of a rule, and below it the keys") {
		return
	}
	byName := map[string][]exception.Exception{}
	byAddress := map[string]bool{} // whether the first exception of a rule or its plans is a network
	for f := range p.fields(n) {
		rules := slices.DeleteFunc(slices.Collect(set.All()), func(r *bucket.Rule) bool { return r.Name() != f.name && r.FullName() != f.name })
		if len(rules) == 0 {
			p.errorf(f.key, f.name, "exceptions for an unknown rule; use a name listed under rules:")
			continue
		}
		if !p.expectMapping(f.value, f.name, "a key and its change, such as acme: 100/minute") {
			continue
		}
		for key := range p.fields(f.value) {
			isNetwork := exception.Network(key.name).IsValid()
			if first, ok := byAddress[rules[0].Name()]; !ok {
				byAddress[rules[0].Name()] = isNetwork
			} else if first != isNetwork {
				p.errorf(key.key, f.name, "exceptions for both names and addresses, so a user whose name looks like an address would get its exception; count addresses under a rule with another name")
			}
			if change, ok := p.parseChange(key, f.name, rules); ok {
				byName[f.name] = append(byName[f.name], exception.Exception{Key: key.name, Change: change})
			}
		}
	}
	for rule := range set.All() {
		own := byName[rule.Name()]
		if rule.Plan() != "" {
			own = slices.Concat(own, byName[rule.FullName()])
		}
		exception.Attach(rule, own)
	}
}

// expectMapping reports whether n is a mapping. If not, it records an error, unless n is blank.
func (p *parser) expectMapping(n *yaml.Node, rule, content string) bool {
	if p.expectPlain(n, rule) && n.Kind != yaml.MappingNode && n.ShortTag() != "!!null" {
		p.errorf(n, rule, "expected exceptions, not a %s; write %s", kindName(n), content)
	}
	return n.Kind == yaml.MappingNode
}

// parseChange parses one exception's change, which must apply to at least one of the rules.
func (p *parser) parseChange(f field, name string, rules []*bucket.Rule) (_ bucket.Change, ok bool) {
	if network, err := netip.ParsePrefix(f.name); err == nil && network != network.Masked() {
		p.errorf(f.key, name, "the network %v has host bits set; use %v, or the address alone", network, network.Masked())
	}
	text, ok := p.parseScalar(f.value, name)
	if !ok {
		return bucket.Change{}, false
	}
	change, changeErr := bucket.ParseChange(text)
	if changeErr == nil {
		for _, rule := range rules {
			_, err := rule.Apply(change)
			if err == nil {
				return change, true
			}
			changeErr = cmp.Or(changeErr, err)
		}
	}
	p.addError(f.value, name, changeErr)
	return change, false
}
