package envoyrls

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/rules"
)

// Rules returns a Source for the rules of a rules file. set returns the current rules, as the
// method Set of a rules.File does. Rules calls set for each descriptor.
//
// The name of a rule determines which descriptors it matches:
// <domain>/<key>[=<value>]/<key>[=<value>]... with one key for each entry:
//
//	rules:
//	  edge/remote_address: 10/second              # each address has a bucket
//	  edge/remote_address=50.0.0.5: 0/second      # one address
//	  edge/tenant/path=%2Flogin: 5/minute         # each tenant has a bucket for /login
//
// A key with a value takes precedence over the key alone, at the first entry, then at the second,
// and so on. The key for the limiter consists of the values of those keys that have no value in the
// rule's name. A single value is the key itself; several values have a "/" between them. So a
// program that calls Node.Take with the rule edge/remote_address and an IPv4 address or an IPv6 /64
// as the key shares the limit with Envoy.
//
// In names, and in keys with several values, write %2F for "/", %3D for "=" and %25 for "%", and in
// names %40 for "@". Rules without a "/" in their names are for other uses of the file.
//
// Values are normalized as in Shoal's other integrations. An address loses its port, and an IPv6
// address is counted by its /64. In an Authorization value, spacing and the case of the scheme are
// ignored. In a host, case and port are ignored. In a path, case, query, parameters, escapes, dot
// segments and extra slashes are ignored. A value is a host if its key contains "host", "authority"
// or "domain". A path is a value that begins with "/", and has a query or a key with "path", "uri"
// or "url" in it.
//
// An entry with the key shoal_plan, in any position, chooses a plan of the matching rule, such as
// edge/tenant@gold. For an unknown plan the rule itself applies.
//
// The entry ("shoal_cost", "in_advance"), in any position, says that the descriptor's hits_addend
// is known before the request. It is then charged only if the request passes. With ("shoal_cost",
// "afterwards"), the request has already been served. The hits_addend of the descriptor, or else of
// the whole request, is then always charged, with a debt if necessary. If there is none, as for a
// refused request, nothing is charged.
//
// Envoy can't wait in a queue, and doesn't report when a request ends. So a request that would have
// to wait is over the limit, and one under a concurrency limit gets an error. The log warns of such
// rules; see [Check].
func Rules(set func() *rules.Set) Source { return &ruleSource{set: set} }

// These descriptor entries carry options for Shoal. Rule matching ignores them.
const (
	planKey = "shoal_plan" // key of the entry that selects a plan
	costKey = "shoal_cost" // key of the entry that says when a cost is incurred; see costMark
)

func isOptionEntry(e *common.RateLimitDescriptor_Entry) bool {
	return e.GetKey() == planKey || e.GetKey() == costKey
}

type ruleSource struct {
	set   func() *rules.Set
	index atomic.Pointer[ruleIndex]
}

// ruleIndex holds the lookup trees for one rules.Set.
type ruleIndex struct {
	set      *rules.Set
	domains  map[string]*tree
	problems map[string]error // keyed by the rule's full name
}

func (s *ruleSource) Find(domain string, entries []*common.RateLimitDescriptor_Entry) (Match, bool) {
	index := s.currentIndex()
	entries, plan := canonicalEntries(entries)
	m, known := search(index.domains, domain, entries)
	if m.Rule == nil || plan == "" {
		return m, known
	}
	rule, ok := index.set.Rule(m.Rule.Name() + "@" + plan)
	if ok {
		m.Rule = rule
	}
	m.hasUnknownPlan = !ok
	return m, known
}

// canonicalEntries returns the entries with normalized values, leaving out shoal_plan and
// shoal_cost. plan is the value of shoal_plan.
func canonicalEntries(entries []*common.RateLimitDescriptor_Entry) (rest []*common.RateLimitDescriptor_Entry, plan string) {
	for _, e := range entries {
		if e.GetKey() == planKey {
			plan = e.GetValue()
		}
		if !isOptionEntry(e) {
			rest = append(rest, &common.RateLimitDescriptor_Entry{Key: e.GetKey(), Value: canonicalValue(e.GetKey(), e.GetValue())})
		}
	}
	return rest, plan
}

// withoutOptionEntries returns a copy of the entries without shoal_plan and shoal_cost.
func withoutOptionEntries(entries []*common.RateLimitDescriptor_Entry) []*common.RateLimitDescriptor_Entry {
	return slices.DeleteFunc(slices.Clone(entries), isOptionEntry)
}

// currentIndex returns the index of the current rules.
func (s *ruleSource) currentIndex() *ruleIndex {
	set, index := s.set(), s.index.Load()
	if index == nil || index.set != set {
		index = newRuleIndex(set)
		s.index.Store(index)
	}
	return index
}

func newRuleIndex(set *rules.Set) *ruleIndex {
	x := &ruleIndex{set, map[string]*tree{}, map[string]error{}}
	tables := checkedTables{}
	for rule := range set.All() {
		if !strings.Contains(rule.Name(), "/") {
			continue
		}
		if err := cmp.Or(checkLimits(rule), x.add(rule), tables.checkExceptions(rule)); err != nil {
			x.problems[rule.FullName()] = err
		}
	}
	return x
}

// add adds a rule to its tree. The error says why the rule matches nothing.
func (x *ruleIndex) add(rule *bucket.Rule) error {
	if rule.Plan() != "" { // plans aren't in the tree; Find selects one after matching its rule
		return checkPlan(x.set, rule)
	}
	domain, path, _ := strings.Cut(rule.Name(), "/")
	if domain == "" {
		return neverMatches("the domain is empty; begin the name with the domain of Envoy's filter")
	}
	domain = unescape(domain)
	if x.domains[domain] == nil {
		x.domains[domain] = &tree{}
	}
	t := x.domains[domain]
	var problem error
	for level := range strings.SplitSeq(path, "/") {
		key, value, hasValue := strings.Cut(level, "=")
		key, value = unescape(key), unescape(value)
		problem = cmp.Or(problem, checkNameSegment(key, value, hasValue))
		switch {
		case !hasValue:
			t = t.ensureAnyValueChild(key)
		case problem != nil:
			// Don't normalize the value of a faulty rule. The path /a?b=1 would become /a, and the rule
			// would then limit all requests for /a.
			t = t.ensureChild(key, value)
		default:
			t = t.ensureChild(key, canonicalValue(key, value))
		}
	}
	if t.leaf.Rule != nil {
		return neverMatches("%q matches the same descriptors; keep one", t.leaf.Rule.Name())
	}
	t.leaf = Match{Rule: rule}
	return problem
}

// ensureChild returns the child for a key and a value, creating it if necessary.
func (t *tree) ensureChild(key, value string) *tree {
	p := keyValue{key, value}
	if t.exact == nil {
		t.exact = map[keyValue]*tree{}
	}
	if t.exact[p] == nil {
		t.exact[p] = &tree{strict: t.strict}
	}
	return t.exact[p]
}

// ensureAnyValueChild returns the child for a key with any value, creating it if necessary.
func (t *tree) ensureAnyValueChild(key string) *tree {
	if t.anyValue == nil {
		t.anyValue = map[string]*tree{}
	}
	if t.anyValue[key] == nil {
		t.anyValue[key] = &tree{strict: t.strict}
	}
	return t.anyValue[key]
}
