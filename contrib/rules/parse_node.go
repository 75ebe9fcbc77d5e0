package rules

import (
	"iter"

	"go.yaml.in/yaml/v4"

	"github.com/shoal-dev/shoal/internal/shorten"
	"github.com/shoal-dev/shoal/internal/yamltext"
)

// expectPlain records an error and returns false if n is an alias or has a tag. Forbidding both
// keeps each rule's definition in one place, and stops a file from expanding to a huge document.
func (p *parser) expectPlain(n *yaml.Node, rule string) bool {
	switch {
	case n.Kind == yaml.AliasNode:
		p.errorf(n, rule, "unsupported alias %q; write its value instead", "*"+shorten.To(n.Value, maxQuotedBytes))
	case n.Style&yaml.TaggedStyle != 0:
		p.errorf(n, rule, "unsupported tag %q; remove it", shorten.To(n.Tag, maxQuotedBytes))
	default:
		return true
	}
	return false
}

// parseScalar returns the text of a non-empty scalar of any YAML type, or records an error.
func (p *parser) parseScalar(n *yaml.Node, rule string) (text string, ok bool) {
	switch {
	case !p.expectPlain(n, rule):
		return "", false
	case n.Kind != yaml.ScalarNode:
		p.errorf(n, rule, "expected a string, not a %s; write a name and its limits, such as login: 5/second; policy deny", kindName(n))
		return "", false
	case n.ShortTag() == "!!null" || n.Value == "":
		p.errorf(n, rule, "missing value; write a name and its limits, such as login: 5/second")
		return "", false
	}
	return n.Value, true
}

// kindName returns the name of a node's kind for errors.
func kindName(n *yaml.Node) string {
	switch {
	case n.Kind == yaml.MappingNode:
		return "mapping"
	case n.Kind == yaml.SequenceNode:
		return "list"
	case n.ShortTag() == "!!null":
		return "blank"
	}
	return "string"
}

// field is one entry of a mapping.
type field struct {
	name       string
	key, value *yaml.Node
}

// fields yields the fields of a mapping. It records an error for each duplicate or invalid key, and
// skips that field.
func (p *parser) fields(n *yaml.Node) iter.Seq[field] {
	return func(yield func(field) bool) {
		lines := map[string]int{}
		for i := 0; i+1 < len(n.Content); i += 2 {
			f := field{key: n.Content[i], value: n.Content[i+1]}
			var ok bool
			if f.name, ok = p.parseScalar(f.key, ""); !ok {
				continue
			}
			if r, found := yamltext.InvisibleEdge(f.name); found {
				p.errorf(f.key, "", "the name begins or ends with the invisible character %U; remove it", r)
				continue
			}
			if first := lines[f.name]; first > 0 {
				// Don't quote the name, which may be a customer's key.
				p.errorf(f.key, "", "duplicate name, first used on line %d; keep one", first)
				continue
			}
			lines[f.name] = f.key.Line
			if !yield(f) {
				return
			}
		}
	}
}
