package envoyrls

import (
	"crypto/sha256"
	"encoding/hex"
	"iter"
	"slices"
	"strings"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
)

// A tree holds the rules of one domain. Each level matches one entry of a descriptor.
type tree struct {
	exact     map[keyValue]*tree // children that match a key and a value
	wildcards []wildcard         // children that match a pattern, in file order
	anyValue  map[string]*tree   // children that match a key with any value
	leaf      Match              // result for descriptors that end at this level; Key is unset
	// strict selects envoyproxy/ratelimit's matching: values aren't normalized, and only the first
	// matching child is searched.
	strict bool
}

type keyValue struct{ key, value string }

// wildcard matches entries by a pattern with asterisks.
type wildcard struct {
	// key is the entry key to match. It is "" if the configured key itself has an asterisk; the
	// pattern is then matched against "<key>_<value>".
	key      string
	literals []string // the pattern, split at its asterisks
	shared   bool     // all values share a bucket
	child    *tree
}

func newWildcard(key, value string, shared bool) wildcard {
	pattern := value
	if strings.Contains(key, "*") {
		pattern, key = key, ""
		if value != "" {
			pattern += "_" + value
		}
	}
	return wildcard{key, strings.Split(pattern, "*"), shared, &tree{strict: true}}
}

// match reports whether e matches the pattern. keyValues holds the text that e adds to the limiter
// key, or is nil if all matching entries share a bucket.
func (w *wildcard) match(e *common.RateLimitDescriptor_Entry) (keyValues []string, ok bool) {
	text := e.GetValue()
	if w.key == "" {
		text = e.GetKey() + "_" + text
	} else if w.key != e.GetKey() {
		return nil, false
	}
	if !matchesPattern(w.literals, text) {
		return nil, false
	}
	if w.shared {
		return nil, true
	}
	return []string{text}, true
}

// children yields the children that match e, most specific first. With each child it yields the
// value, if any, that e adds to the limiter key.
func (t *tree) children(e *common.RateLimitDescriptor_Entry) iter.Seq2[*tree, []string] {
	return func(yield func(child *tree, keyValues []string) bool) {
		if child := t.exact[keyValue{e.GetKey(), e.GetValue()}]; child != nil && !yield(child, nil) {
			return
		}
		// An IPv6 address also matches a rule for its /64.
		value := t.keyOf(e.GetValue())
		if child := t.exact[keyValue{e.GetKey(), value}]; value != e.GetValue() && child != nil {
			if !yield(child, nil) {
				return
			}
		}
		for _, w := range t.wildcards {
			if keyValues, ok := w.match(e); ok && !yield(w.child, keyValues) {
				return
			}
		}
		if child := t.anyValue[e.GetKey()]; child != nil {
			yield(child, []string{value})
		}
	}
}

// keyOf returns the form that an entry's value takes in the limiter key.
func (t *tree) keyOf(value string) string {
	if t.strict {
		return value
	}
	return keyOfValue(value)
}

// find returns the match for the entries. values holds the components of the limiter key that were
// collected at higher levels.
func (t *tree) find(entries []*common.RateLimitDescriptor_Entry, values []string) (m Match, ok bool) {
	if len(entries) == 0 {
		m = t.leaf
		m.Key = joinKey(values)
		return m, m.Rule != nil || m.Unlimited
	}
	for child, keyValues := range t.children(entries[0]) {
		m, ok := child.find(entries[1:], slices.Concat(values, keyValues))
		if ok || t.strict {
			return m, ok
		}
	}
	return Match{}, false
}

// search implements Source.Find.
func search(domains map[string]*tree, domain string, entries []*common.RateLimitDescriptor_Entry) (m Match, known bool) {
	t := domains[domain]
	if t == nil {
		return Match{}, false
	}
	if m, ok := t.find(entries, nil); ok {
		return m, true
	}
	return Match{}, true
}

// matchesPattern reports whether value consists of the literals, in order, with any text between
// them.
func matchesPattern(literals []string, value string) bool {
	first, last := literals[0], literals[len(literals)-1]
	rest, ok := strings.CutPrefix(value, first)
	if !ok {
		return false
	}
	if rest, ok = strings.CutSuffix(rest, last); !ok {
		return false
	}
	for _, literal := range literals[1 : len(literals)-1] {
		if _, rest, ok = strings.Cut(rest, literal); !ok {
			return false
		}
	}
	return true
}

// joinKey builds the limiter key from the descriptor values that the rule doesn't specify. A single
// value is the key itself, so that a program can use the same key in Node.Take.
func joinKey(values []string) string {
	switch len(values) {
	case 0:
		return ""
	case 1:
		return values[0]
	}
	escaped := make([]string, len(values))
	for i, v := range values {
		escaped[i] = escape(v)
	}
	return strings.Join(escaped, "/")
}

// splitKey is the inverse of joinKey for n values. If key doesn't consist of n values, the result
// has another length.
func splitKey(key string, n int) (values []string) {
	switch {
	case n == 1:
		return []string{key}
	case key == "":
		return nil
	}
	for value := range strings.SplitSeq(key, "/") {
		values = append(values, unescape(value))
	}
	return values
}

// escaper percent-encodes the separators used in rule names.
var escaper = strings.NewReplacer("%", "%25", "/", "%2F", "=", "%3D")

func escape(s string) string { return escaper.Replace(s) }

// ruleName converts name to a valid rule name without a plan. If the name is too long, its end is
// replaced by a digest.
func ruleName(name string) string {
	const maxName = 256
	name = strings.ReplaceAll(name, "@", "%40") // "@" separates a rule's name from its plan
	if len(name) <= maxName {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	digest := hex.EncodeToString(sum[:])
	return name[:maxName-1-len(digest)] + "~" + digest
}
