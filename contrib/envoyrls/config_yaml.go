package envoyrls

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
	"go.yaml.in/yaml/v4/plugin/loaderlimits"

	"github.com/shoal-dev/shoal/internal/yamltext"
)

// These types mirror the nesting levels of an envoyproxy/ratelimit file. In each, Other collects
// the unrecognized fields.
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
		ShadowMode     yamlBool             `yaml:"shadow_mode"`
		QuotaMode      yamlBool             `yaml:"quota_mode"`
		ShareThreshold yamlBool             `yaml:"share_threshold"`
		DetailedMetric yamlBool             `yaml:"detailed_metric"` // no effect
		ValueToMetric  yamlBool             `yaml:"value_to_metric"` // no effect
		Metadata       map[string]any       `yaml:"metadata"`
		Other          map[string]yaml.Node `yaml:",inline"`
	}
	rateLimit struct {
		At        position             `yaml:",inline"`
		Name      string               `yaml:"name"`
		Replaces  []*replacedLimit     `yaml:"replaces"`
		Unit      string               `yaml:"unit"`
		Requests  yaml.Node            `yaml:"requests_per_unit"` // decoded only if Unlimited is false
		Unlimited yamlBool             `yaml:"unlimited"`
		Other     map[string]yaml.Node `yaml:",inline"`
	}
	replacedLimit struct {
		At    position             `yaml:",inline"`
		Name  string               `yaml:"name"`
		Other map[string]yaml.Node `yaml:",inline"`
	}
)

// fieldNames lists the valid fields of all levels. envoyproxy/ratelimit ignores such a field if it
// appears at the wrong level.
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

// yamlBool is a YAML 1.1 boolean, such as true, yes or on, with or without quotes.
type yamlBool bool

func (f *yamlBool) UnmarshalText(text []byte) error {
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

// decode returns the first document of a file. ok is false if the file is not valid YAML or has a
// value of the wrong type.
func (d *diagnostics) decode(data []byte) (f file, ok bool) {
	var first, second yaml.Node
	loader, err := yaml.NewLoader(bytes.NewReader(data), yaml.WithUniqueKeys(false))
	if err == nil {
		err = loader.Load(&first)
	}
	if errors.Is(err, io.EOF) {
		d.errorf(position{1, 1}, "the file is empty; add domain: and descriptors:")
		return f, false
	}
	if err != nil {
		d.addYAMLError("invalid YAML", err)
		return f, false
	}
	if err := loader.Load(&second); !errors.Is(err, io.EOF) && !isBlankDocument(&second) {
		d.warnf(positionOf(&second), "only the first document is read; write each domain in a separate file")
	}
	d.normalize(&first)
	if err := first.Load(&f, yaml.WithUniqueKeys(false), yaml.WithPlugin(loaderlimits.New(loaderlimits.AliasFunc(checkAliases)))); err != nil {
		d.addYAMLError("invalid value", err)
		return f, false
	}
	return f, true
}

// maxAliasedValues bounds the values to which all aliases of a file expand. The library's default allows a
// small file to expand to hundreds of megabytes.
const maxAliasedValues = 100_000

func checkAliases(aliasedValues, _ int) error {
	if aliasedValues > maxAliasedValues {
		return fmt.Errorf("excessive aliasing: the aliases stand for over %d values; split the file", maxAliasedValues)
	}
	return nil
}

func isBlankDocument(n *yaml.Node) bool {
	return len(n.Content) == 1 && n.Content[0].ShortTag() == "!!null"
}

// normalize rewrites n so that our YAML library decodes it like the older library in
// envoyproxy/ratelimit. The last of several duplicate fields wins, even if it comes from the merge
// key <<. Field names and dates are decoded as strings. normalize also warns of a key or a value that
// would match nothing because of an invisible character.
func (d *diagnostics) normalize(n *yaml.Node) {
	for _, child := range n.Content {
		d.normalize(child)
	}
	if r, found := yamltext.InvisibleEdge(n.Value); found {
		d.warnf(positionOf(n), "%.50q begins or ends with the invisible character %U, which is part of the text; remove it", n.Value, r)
	}
	if n.Tag == "!!timestamp" {
		n.Tag = "!!str"
	}
	if n.Kind == yaml.MappingNode {
		n.Content = d.resolveDuplicates(n.Content)
	}
}

// resolveDuplicates rewrites a mapping so that later fields override earlier ones. content and
// result hold alternating keys and values.
func (d *diagnostics) resolveDuplicates(content []*yaml.Node) (result []*yaml.Node) {
	keys := map[string]*yaml.Node{}
	for field := range slices.Chunk(content, 2) {
		key, value := field[0], field[1]
		if key.ShortTag() == "!!merge" {
			// The merged fields must override the fields seen so far. In the list of a merge key, the first
			// mapping wins, so move the earlier fields into a mapping at the end of that list.
			sources := append(mergedMappings(key, value), &yaml.Node{Kind: yaml.MappingNode, Content: result})
			result = []*yaml.Node{key, {Kind: yaml.SequenceNode, Content: sources}}
			continue
		}
		if earlier := keys[key.Value]; earlier != nil {
			d.warnf(positionOf(key), "duplicate %.50q replaces the one on line %d", key.Value, earlier.Line)
			if i := slices.Index(result, earlier); i >= 0 {
				result = slices.Delete(result, i, i+2)
			}
		}
		key.Tag, keys[key.Value] = "!!str", key
		result = append(result, key, value)
	}
	return result
}

// mergedMappings returns the mappings to which a merge key (<<) refers.
func mergedMappings(key, value *yaml.Node) []*yaml.Node {
	switch value.Kind {
	case yaml.SequenceNode:
		return slices.Clone(value.Content)
	case yaml.AliasNode:
		// An alias may refer to a list, which the library merges only if it directly follows the
		// merge key. So wrap the target in a mapping with a merge key of its own.
		value.Alias = &yaml.Node{Kind: yaml.MappingNode, Content: []*yaml.Node{key, value.Alias}}
	}
	return []*yaml.Node{value}
}
