package envoyrls

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/yamltext"
)

// maxDepth is the maximum nesting depth of descriptors.
const maxDepth = 100

// builder builds a Config from one or more files.
type builder struct {
	diagnostics
	options   []bucket.RuleOption
	result    Config
	definedAt map[childKey]string // the file and line of each child
}

// childKey identifies a tree node by its parent, key and value.
type childKey struct {
	parent *tree
	keyValue
}

func newBuilder(options []bucket.RuleOption) *builder {
	return &builder{options: options, result: Config{domains: map[string]*tree{}}, definedAt: map[childKey]string{}}
}

// config returns the finished Config, or the collected errors.
func (b *builder) config() (*Config, error) {
	if err := b.err(); err != nil {
		return nil, err
	}
	b.result.warnings, b.result.mode = b.warnings, modeOf(b.options)
	return &b.result, nil
}

// modeOf returns the mode that the options give to a rule.
func modeOf(options []bucket.RuleOption) bucket.Mode {
	// Options are opaque, so apply them to a dummy rule. Its limit is large, because bucket.WithSlack is
	// invalid for a limit that is too small for the slack.
	largest := alignedWindow(math.MaxUint32, units[0].per)
	rule, err := bucket.NewRule("mode", []bucket.Limit{largest}, options...)
	if err != nil { // addRule reports invalid options, for each limit of the files
		return bucket.Enforce
	}
	return rule.Mode()
}

// addFile parses a file and adds its descriptors to the Config.
func (b *builder) addFile(name string, data []byte) {
	b.file = name
	if err := yamltext.CheckSize(data); err != nil {
		b.errorf(position{}, "%v; split it", err)
		return
	}
	earlierErrors := len(b.errs)
	if f, ok := b.decode(data); ok {
		b.addDomain(f)
	}
	if len(b.errs) > earlierErrors {
		b.insertTypo(earlierErrors, data)
	}
}

// addDomain adds the descriptors of a decoded file to the Config.
func (b *builder) addDomain(f file) {
	b.checkUnknownFields(f.Other)
	if f.Domain == "" {
		b.errorf(f.At, "missing domain; add domain: and a name at the start of the file")
		return
	}
	t := b.result.domains[f.Domain]
	if t == nil {
		t = &tree{strict: true}
		b.result.domains[f.Domain] = t
	}
	b.addDescriptors(f.Descriptors, f.At, t, escape(f.Domain), maxDepth)
}

// addDescriptors recursively adds the descriptors in list below t. at is t's position in the file,
// path is t's rule name, and depth is the number of levels still allowed.
func (b *builder) addDescriptors(list []*descriptor, at position, t *tree, path string, depth int) {
	for _, d := range list {
		if d == nil {
			d = &descriptor{At: at}
		}
		if depth == 0 {
			b.errorf(d.At, "more than %d levels of descriptors; use fewer", maxDepth)
			return
		}
		b.checkUnknownFields(d.Other)
		child := b.addChild(t, d)
		if child == nil {
			continue
		}
		below := path + "/" + escape(d.Key)
		if d.Value != "" {
			below += "=" + escape(d.Value)
		}
		child.leaf = b.leaf(d, below)
		b.addDescriptors(d.Descriptors, d.At, child, below, depth-1)
	}
}

// addChild adds a child for d to t and returns it. If d is invalid, it records an error and returns
// nil.
func (b *builder) addChild(t *tree, d *descriptor) *tree {
	if d.Key == "" {
		b.errorf(d.At, "missing key; every descriptor needs a key")
		return nil
	}
	p := childKey{t, keyValue{d.Key, d.Value}}
	if first, exists := b.definedAt[p]; exists {
		b.errorf(d.At, "duplicate key %.50q with the value %.50q, first defined at %s; keep one", d.Key, d.Value, first)
		return nil
	}
	b.definedAt[p] = fmt.Sprintf("%s:%d", b.file, d.At.line)
	switch {
	case strings.Contains(d.Key+d.Value, "*"):
		w := newWildcard(d.Key, d.Value, bool(d.ShareThreshold))
		t.wildcards = append(t.wildcards, w)
		return w.child
	case bool(d.ShareThreshold):
		b.errorf(d.At, "share_threshold needs a value with *; add a wildcard or remove share_threshold")
		return nil
	case d.Value == "":
		return t.ensureAnyValueChild(d.Key)
	}
	return t.ensureChild(d.Key, d.Value)
}

// leaf returns the limit for descriptors that end at this level.
func (b *builder) leaf(d *descriptor, path string) Match {
	metadata, limit := b.metadata(d), d.RateLimit
	if limit == nil {
		return Match{}
	}
	b.checkUnknownFields(limit.Other)
	m := Match{Name: limit.Name, Replaces: b.replacedNames(limit), Unlimited: bool(limit.Unlimited), Quota: bool(d.QuotaMode), Metadata: metadata}
	if !m.Unlimited {
		m.Rule = b.addRule(d, path)
	} else if _, hasUnit := unitOf(limit.Unit); hasUnit {
		b.errorf(limit.At, "an unlimited descriptor can't have a unit; remove unit or unlimited")
	} else if limit.Requests.ShortTag() != "!!null" {
		b.warnf(limit.At, "requests_per_unit has no effect, because the descriptor is unlimited; remove one")
	}
	return m
}

// addRule creates the rule for d's limit and adds it to the Config. If it can't, it records an
// error and returns nil.
func (b *builder) addRule(d *descriptor, path string) *bucket.Rule {
	limit, count := d.RateLimit, b.parseCount(d.RateLimit)
	u, known := unitOf(limit.Unit)
	if !known {
		b.errorf(limit.At, "unknown unit %.50q; choose second, minute, hour, day, week, month or year", limit.Unit)
		return nil
	}
	options := b.options
	if d.ShadowMode {
		options = append(slices.Clip(options), bucket.WithMode(bucket.Shadow))
	}
	rule, err := bucket.NewRule(ruleName(path), []bucket.Limit{alignedWindow(count, u.per)}, options...)
	if err != nil { // an error in the caller's options
		b.errorf(limit.At, "%v", err)
		return nil
	}
	b.result.rules = append(b.result.rules, rule)
	return rule
}

// parseCount parses requests_per_unit in any YAML 1.1 integer syntax, such as 1_000 or 0x10, with
// or without quotes.
func (b *builder) parseCount(limit *rateLimit) int64 {
	if limit.Requests.ShortTag() == "!!null" {
		b.warnf(limit.At, "no requests_per_unit, so the limit is 0 and denies every request")
		return 0
	}
	var text string
	_ = limit.Requests.Load(&text) // a list or a mapping leaves the text empty
	count, err := strconv.ParseInt(strings.ReplaceAll(text, "_", ""), 0, 64)
	if err != nil || count < 0 || count > math.MaxUint32 {
		b.errorf(positionOf(&limit.Requests), "requests_per_unit must be a whole number up to 4294967295")
		return 0
	}
	return count
}

// replacedNames returns the names of the limits that a limit replaces.
func (b *builder) replacedNames(limit *rateLimit) (names []string) {
	for _, r := range limit.Replaces {
		if r == nil {
			r = &replacedLimit{At: limit.At}
		}
		b.checkUnknownFields(r.Other)
		switch r.Name {
		case "":
			b.errorf(r.At, "missing name in replaces; use the name of another rate_limit")
		case limit.Name:
			b.errorf(r.At, "a limit can't replace itself; use the name of another limit")
		default:
			names = append(names, r.Name)
		}
	}
	return names
}

func (b *builder) metadata(d *descriptor) *structpb.Struct {
	if d.Metadata == nil {
		return nil
	}
	s, err := structpb.NewStruct(d.Metadata)
	if err != nil {
		b.errorf(d.At, "metadata: %s", strings.ReplaceAll(err.Error(), "\u00a0", " "))
	}
	return s
}
