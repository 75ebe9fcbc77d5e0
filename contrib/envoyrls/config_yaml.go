package envoyrls

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// file, descriptor, rateLimit and replaced are the levels of a file of envoyproxy/ratelimit. Other
// has the fields that a level doesn't know.
type (
	file struct {
		At          position             `yaml:",inline"`
		Domain      string               `yaml:"domain"`
		Descriptors []*descriptor        `yaml:"descriptors"`
		Other       map[string]yaml.Node `yaml:",inline"`
	}
	descriptor struct {
		At             position             `yaml:",inline"`
		Key            string               `yaml:"key"`
		Value          string               `yaml:"value"`
		RateLimit      *rateLimit           `yaml:"rate_limit"`
		Descriptors    []*descriptor        `yaml:"descriptors"`
		ShadowMode     flag                 `yaml:"shadow_mode"`
		QuotaMode      flag                 `yaml:"quota_mode"`
		ShareThreshold flag                 `yaml:"share_threshold"`
		DetailedMetric flag                 `yaml:"detailed_metric"` // no effect
		ValueToMetric  flag                 `yaml:"value_to_metric"` // no effect
		Metadata       map[string]any       `yaml:"metadata"`
		Other          map[string]yaml.Node `yaml:",inline"`
	}
	rateLimit struct {
		At        position             `yaml:",inline"`
		Name      string               `yaml:"name"`
		Replaces  []*replaced          `yaml:"replaces"`
		Unit      string               `yaml:"unit"`
		Requests  yaml.Node            `yaml:"requests_per_unit"` // may be anything if Unlimited is set
		Unlimited flag                 `yaml:"unlimited"`
		Other     map[string]yaml.Node `yaml:",inline"`
	}
	replaced struct {
		At    position             `yaml:",inline"`
		Name  string               `yaml:"name"`
		Other map[string]yaml.Node `yaml:",inline"`
	}
)

// fieldNames are the fields of all levels. envoyproxy/ratelimit ignores them at the wrong level.
var fieldNames = [...]string{
	"domain", "descriptors", "key", "value", "rate_limit", "shadow_mode", "quota_mode", "detailed_metric", "value_to_metric",
	"share_threshold", "metadata", "name", "replaces", "unit", "requests_per_unit", "unlimited",
}

// position is where a value begins in its file, counted from 1.
type position struct{ line, column int }

func positionOf(n *yaml.Node) position { return position{n.Line, n.Column} }

func (p *position) UnmarshalYAML(n *yaml.Node) error {
	*p = positionOf(n)
	return nil
}

// flag is a boolean in the words of YAML 1.1, with or without quotes.
type flag bool

func (f *flag) UnmarshalText(text []byte) error {
	switch strings.ToLower(string(text)) {
	case "true", "yes", "y", "on":
		*f = true
	case "", "false", "no", "n", "off":
		*f = false
	default:
		return fmt.Errorf("expected true or false, not %.50q", text)
	}
	return nil
}

// decode returns the first document of a file. ok is false if the file is no YAML or has a value of
// the wrong type.
func (r *report) decode(data []byte) (f file, ok bool) {
	var first, second yaml.Node
	loader, err := yaml.NewLoader(bytes.NewReader(data), yaml.WithUniqueKeys(false))
	if err == nil {
		err = loader.Load(&first)
	}
	if errors.Is(err, io.EOF) {
		r.fault(position{1, 1}, "the file is empty; add domain: and descriptors:")
		return f, false
	}
	if err != nil {
		r.yamlError("invalid YAML", err)
		return f, false
	}
	if err := loader.Load(&second); !errors.Is(err, io.EOF) && !isBlankDocument(&second) {
		r.warn(positionOf(&second), "only the first document is read; write each domain in a separate file")
	}
	r.normalize(&first)
	if err := first.Load(&f, yaml.WithUniqueKeys(false)); err != nil {
		r.yamlError("invalid value", err)
		return f, false
	}
	return f, true
}

func isBlankDocument(n *yaml.Node) bool {
	return len(n.Content) == 1 && n.Content[0].ShortTag() == "!!null"
}

// normalize rewrites n, so that the YAML library reads it as the older one of envoyproxy/ratelimit
// does. Of two fields with one name the later one counts, also if it comes from the merge key <<.
// Names and dates are texts.
func (r *report) normalize(n *yaml.Node) {
	for _, child := range n.Content {
		r.normalize(child)
	}
	if n.Tag == "!!timestamp" {
		n.Tag = "!!str"
	}
	if n.Kind == yaml.MappingNode {
		n.Content = r.laterFieldsWin(n.Content)
	}
}

// laterFieldsWin takes and returns the keys and values of a mapping, in turn.
func (r *report) laterFieldsWin(content []*yaml.Node) (result []*yaml.Node) {
	keys := map[string]*yaml.Node{}
	for field := range slices.Chunk(content, 2) {
		key, value := field[0], field[1]
		if key.ShortTag() == "!!merge" {
			// The first mapping of a merged list counts, so the fields up to here go to its end.
			sources := append(mergedMappings(key, value), &yaml.Node{Kind: yaml.MappingNode, Content: result})
			result = []*yaml.Node{key, {Kind: yaml.SequenceNode, Content: sources}}
			continue
		}
		if earlier := keys[key.Value]; earlier != nil {
			r.warn(positionOf(key), "duplicate %.50q replaces the one on line %d", key.Value, earlier.Line)
			if i := slices.Index(result, earlier); i >= 0 {
				result = slices.Delete(result, i, i+2)
			}
		}
		key.Tag, keys[key.Value] = "!!str", key
		result = append(result, key, value)
	}
	return result
}

// mergedMappings returns the mappings after a merge key.
func mergedMappings(key, value *yaml.Node) []*yaml.Node {
	switch value.Kind {
	case yaml.SequenceNode:
		return slices.Clone(value.Content)
	case yaml.AliasNode: // perhaps of a list, which the library merges only if it follows the key directly
		value.Alias = &yaml.Node{Kind: yaml.MappingNode, Content: []*yaml.Node{key, value.Alias}}
	}
	return []*yaml.Node{value}
}
