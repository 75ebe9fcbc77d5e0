package envoyrls

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"

	"github.com/shoal-dev/shoal/contrib/rules"
)

// maxFaults is the largest number of faults in one error.
const maxFaults = 100

// maxNodes returns the number of nodes that a file may have with its aliases expanded. The YAML library
// of envoyproxy/ratelimit allows a hundred times the file's own nodes, and less for large files.
func maxNodes(fileSize int) int { return fileSize + min(1000+50*fileSize, 2_000_000) }

// fieldNames are the fields of all levels. envoyproxy/ratelimit ignores them at the wrong level.
var fieldNames = [...]string{
	"domain", "descriptors", "key", "value", "rate_limit", "shadow_mode", "quota_mode", "detailed_metric", "value_to_metric",
	"share_threshold", "metadata", "name", "replaces", "unit", "requests_per_unit", "unlimited",
}

// parser reads YAML, and collects faults with their positions. Aliases are allowed, because such
// files often have aliases.
type parser struct {
	file     string
	faults   []error
	warnings []error
	more     int // the number of faults after the first maxFaults
	left     int // the number of nodes that may still be read; a node with several aliases counts several times
}

// document returns the root of the first document in the file. After a fault the result is nil.
func (p *parser) document(data []byte) *yaml.Node {
	loader, err := yaml.NewLoader(bytes.NewReader(data), yaml.WithUniqueKeys(false)) // fields reports such keys with both lines
	var doc, next yaml.Node
	if err == nil {
		err = loader.Load(&doc)
	}
	if errors.Is(err, io.EOF) {
		p.add(&rules.Fault{Line: 1, Column: 1, Problem: "the file is empty; write domain: and descriptors:"})
		return nil
	}
	if err == nil {
		if !errors.Is(loader.Load(&next), io.EOF) && !isEmptyDocument(&next) {
			p.warn(&next, "", "only the first document is read; write each domain in a separate file")
		}
		return doc.Content[0]
	}
	f := &rules.Fault{Problem: "not YAML: " + err.Error()}
	if e, ok := errors.AsType[*yaml.LoadError](err); ok {
		f.Line, f.Column, f.Problem = e.Mark.Line, e.Mark.Column, "not YAML: "+e.Message
	}
	p.add(f)
	return nil
}

func isEmptyDocument(n *yaml.Node) bool { return len(n.Content) == 1 && isBlank(n.Content[0]) }

// fields returns the values of a mapping with the allowed names. If n is not a mapping, the result
// is nil.
func (p *parser) fields(n *yaml.Node, at string, names ...string) map[string]*yaml.Node {
	n = p.follow(n)
	if n == nil || n.Kind != yaml.MappingNode {
		p.fault(n, at, "expected a mapping with %s", strings.Join(names, ", "))
		return nil
	}
	values, lines := map[string]*yaml.Node{}, map[string]int{}
	for _, f := range p.pairs(n, at, maxDepth) {
		name := f.key.Value
		switch {
		case !slices.Contains(fieldNames[:], name):
			p.fault(f.key, at, "unknown field %q; the fields are %s", shorten(name), strings.Join(names, ", "))
			continue
		case !slices.Contains(names, name):
			p.warn(f.key, at, "%q has no effect at this level; the fields are %s", name, strings.Join(names, ", "))
			continue
		case lines[name] > 0 && !f.isMerged:
			p.warn(f.key, at, "a second %q replaces that of line %d", name, lines[name])
		}
		values[name] = f.value
		if !f.isMerged {
			lines[name] = f.key.Line
		}
	}
	return values
}

// field is a key of a mapping with its value.
type field struct {
	key, value *yaml.Node
	isMerged   bool // from another mapping, by the merge key <<
}

// pairs returns the fields of a mapping, with those of its merge keys in their places. Of two fields with
// one name, the later one counts.
func (p *parser) pairs(n *yaml.Node, at string, depth int) (fields []field) {
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := p.follow(n.Content[i]), p.follow(n.Content[i+1])
		if key == nil || value == nil {
			return nil
		}
		if key.ShortTag() != "!!merge" {
			fields = append(fields, field{key: key, value: value})
			continue
		}
		sources := []*yaml.Node{value}
		if value.Kind == yaml.SequenceNode {
			sources = value.Content
		}
		for _, source := range slices.Backward(sources) { // the first of a list counts
			source = p.follow(source)
			if source == nil || source.Kind != yaml.MappingNode || depth == 0 {
				p.fault(key, at, "expected a mapping after <<, or a list of mappings, that doesn't contain itself")
				return nil
			}
			for _, f := range p.pairs(source, at, depth-1) {
				fields = append(fields, field{f.key, f.value, true})
			}
		}
	}
	return fields
}

// items returns the items of a list. A missing value is an empty list.
func (p *parser) items(n *yaml.Node, at string) iter.Seq2[int, *yaml.Node] {
	return func(yield func(int, *yaml.Node) bool) {
		if isBlank(n) {
			return
		}
		if n.Kind != yaml.SequenceNode {
			p.fault(n, at, "expected a list with a dash before each item")
			return
		}
		for i, item := range n.Content {
			item = p.follow(item)
			if item == nil || !yield(i, item) {
				return
			}
		}
	}
}

// follow returns the node of an alias, or n itself. After too many nodes the result is nil.
func (p *parser) follow(n *yaml.Node) *yaml.Node {
	for n != nil && n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	p.left--
	if p.left < 0 {
		if p.left == -1 {
			p.fault(n, "", "too many aliases; write the values instead")
		}
		return nil
	}
	return n
}

// text reads a scalar of any YAML type. A missing value is "".
func (p *parser) text(n *yaml.Node, at string) string {
	switch {
	case isBlank(n):
		return ""
	case n.Kind != yaml.ScalarNode:
		p.fault(n, at, "expected a text, not a list or a mapping")
		return ""
	}
	return n.Value
}

// flag reads a boolean in the words of YAML 1.1.
func (p *parser) flag(n *yaml.Node, at string) bool {
	switch strings.ToLower(p.text(n, at)) {
	case "true", "yes", "y", "on":
		return true
	case "", "false", "no", "n", "off":
		return false
	}
	p.fault(n, at, "expected true or false, not %q", shorten(n.Value))
	return false
}

// value reads any value for structpb.
func (p *parser) value(n *yaml.Node, at string, depth int) any {
	n = p.follow(n)
	if n == nil || depth == 0 {
		p.fault(n, at, "too many nodes, or too many levels; write less")
		return nil
	}
	switch n.Kind {
	case yaml.MappingNode:
		m := map[string]any{}
		for _, f := range p.pairs(n, at, depth) {
			m[f.key.Value] = p.value(f.value, at, depth-1)
		}
		return m
	case yaml.SequenceNode:
		list := []any{}
		for _, item := range n.Content {
			list = append(list, p.value(item, at, depth-1))
		}
		return list
	}
	var v any
	if err := n.Decode(&v); err == nil {
		switch v.(type) {
		case nil, bool, int, int64, uint64, float64:
			return v
		}
	}
	return n.Value
}

func (p *parser) fault(n *yaml.Node, at, format string, args ...any) {
	p.add(p.describe(n, at, format, args...))
}

func (p *parser) warn(n *yaml.Node, at, format string, args ...any) {
	if len(p.warnings) < maxFaults {
		p.warnings = append(p.warnings, p.describe(n, at, format, args...))
	}
}

func (p *parser) describe(n *yaml.Node, at, format string, args ...any) *rules.Fault {
	f := &rules.Fault{File: p.file, Field: at, Problem: fmt.Sprintf(format, args...)}
	if n != nil {
		f.Line, f.Column = n.Line, n.Column
	}
	return f
}

func (p *parser) add(f *rules.Fault) {
	f.File = p.file
	if len(p.faults) < maxFaults {
		p.faults = append(p.faults, f)
	} else {
		p.more++
	}
}

func (p *parser) err() error {
	if p.more > 0 {
		return errors.Join(append(p.faults, fmt.Errorf("and %d more", p.more))...)
	}
	return errors.Join(p.faults...)
}

// isBlank reports whether a field is missing or has no value.
func isBlank(n *yaml.Node) bool {
	return n == nil || n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null"
}

// or returns n, or other if n is nil.
func or(n, other *yaml.Node) *yaml.Node {
	if n != nil {
		return n
	}
	return other
}

// shorten returns a text that is short enough for a message.
func shorten(s string) string {
	n := 50
	if len(s) <= n {
		return s
	}
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n] + "…"
}
