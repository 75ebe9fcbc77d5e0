package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/middleware"
	"github.com/shoal-dev/shoal/internal/middleware/catalog"
)

// Bucket names the buckets of one key under a rule, for Options.Find.
type Bucket struct {
	Rule *bucket.Rule
	Key  string
}

// Names in forms.
const (
	fieldPrefix   = "field:"   // before the name of a field that a key function reads
	customerField = "customer" // the field for Options.Find
	exactField    = "exact"    // a key as the limiter has it
)

// plainKey is the source of the keys that a service gives to the node itself.
func plainKey() catalog.Source {
	return catalog.Source{Text: "key", Fields: []string{"key"}, Key: func(v catalog.Values) (string, error) {
		if v["key"] == "" {
			return "", middleware.ErrNoKey
		}
		return v["key"], nil
	}}
}

// entries returns each known rule with each source of its keys.
func (a *admin) entries() (all []route) {
	chosen := []catalog.Source{plainKey()} // the sources for rules that no route names
	for _, e := range a.routes() {
		if e.Rule == nil {
			chosen = append(chosen, e.Source)
		} else {
			all = append(all, e)
		}
	}
	routes := slices.Clone(all)
	for _, rule := range a.options.Rules() {
		if slices.ContainsFunc(routes, func(e route) bool { return e.Rule.Name() == rule.Name() }) {
			continue
		}
		for _, source := range chosen {
			all = append(all, route{Rule: rule, Source: source})
		}
	}
	for i, e := range all {
		if e.Rule.IsLowPriority() { // an operator changes a rule for requests of every priority
			all[i].Rule = e.Rule.LowPriority(0)
		}
	}
	return all
}

// route is a limit of a middleware.
type route = catalog.Entry[*bucket.Rule]

func (a *admin) routes() []route { return catalog.List(a.node) }

// allRules returns the known rules, each once.
func (a *admin) allRules() (rules []*bucket.Rule) {
	seen := map[[2]string]bool{}
	for _, e := range a.entries() {
		if id := [2]string{e.Rule.Name(), e.Rule.Text()}; !seen[id] {
			seen[id] = true
			rules = append(rules, e.Rule)
		}
	}
	return rules
}

// fields returns the names of everything that an operator can enter about a customer.
func (a *admin) fields() (names []string) {
	for _, e := range a.entries() {
		names = append(names, e.Source.Fields...)
	}
	if a.options.Find != nil {
		names = append(names, customerField)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// target is a bucket that a form names.
type target struct {
	Bucket
	forEverybody bool // the key doesn't depend on the customer
}

// matches reports whether a form allows the rule. Plans have one name, and differ in their texts.
func matches(form url.Values, rule *bucket.Rule) bool {
	return slices.Contains([]string{"", rule.Name(), rule.FullName()}, form.Get("rule")) && cmp.Or(form.Get("text"), rule.Text()) == rule.Text()
}

// targets makes the keys for the customer in a form, as the routes do.
func (a *admin) targets(ctx context.Context, form url.Values) (found []target, err error) {
	isExact := hasExactKey(form)
	add := func(t target) {
		if isExact {
			t.Key = form.Get(exactField)
		}
		if t.Key == "" && !isExact {
			return
		}
		t.forEverybody = t.forEverybody || t.Key == ""
		isSame := func(o target) bool {
			return o.Key == t.Key && o.Rule.Name() == t.Rule.Name() && o.Rule.Text() == t.Rule.Text()
		}
		if matches(form, t.Rule) && !slices.ContainsFunc(found, isSame) {
			found = append(found, t)
		}
	}
	var misfit error // "key" stands for any field, so it needn't fit every source
	for _, e := range a.entries() {
		if !matches(form, e.Rule) {
			continue
		}
		key, err := a.keyFor(ctx, e, form)
		isAbsent := errors.Is(err, middleware.ErrNoKey) || errors.Is(err, middleware.ErrExempt)
		if err != nil && !isAbsent {
			if form.Get("key") == "" {
				return nil, err
			}
			misfit = err
		}
		anybody, _ := e.Source.Key(nil)
		add(target{Bucket{e.Rule, key}, anybody != "" && anybody == cmp.Or(form.Get(exactField), key)})
	}
	if customer := strings.TrimSpace(form.Get(fieldPrefix + customerField)); customer != "" && a.options.Find != nil {
		buckets, err := a.options.Find(ctx, customer)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", customerField, err)
		}
		for _, b := range buckets {
			add(target{Bucket: b})
		}
	}
	if len(found) == 0 {
		return nil, misfit
	}
	return found, nil
}

// hasExactKey reports whether a form gives the key as the limiter has it. That key may be empty, as under a
// rule of envoyrls without a free value. But beside a customer, an empty field is only an unused one.
func hasExactKey(form url.Values) bool {
	if form.Get(exactField) != "" {
		return true
	}
	return form.Has(exactField) && form.Get("key") == "" && len(customerOf(form)) == 0
}

// keyFor makes the key of a form under a rule. Spaces around a value usually come from copying it, so they
// count only if the key with them has a bucket.
func (a *admin) keyFor(ctx context.Context, e route, form url.Values) (string, error) {
	values := valuesFor(e.Source, form)
	asTyped, _ := e.Source.Key(values)
	for name, value := range values {
		values[name] = strings.TrimSpace(value)
	}
	key, err := e.Source.Key(values)
	if asTyped == key || asTyped == "" {
		return key, err
	}
	if f, _ := a.inspect(ctx, target{Bucket: Bucket{e.Rule, asTyped}}, 0); f.Exists && !f.Usage.Shared {
		return asTyped, nil
	}
	return key, err
}

// valuesFor returns the values of a form for a source. "key" is short for the only field of a source.
func valuesFor(source catalog.Source, form url.Values) catalog.Values {
	values := catalog.Values{}
	for _, name := range source.Fields {
		value := form.Get(fieldPrefix + name)
		if len(source.Fields) == 1 {
			value = cmp.Or(value, form.Get("key"))
		}
		values[name] = value
	}
	return values
}

// finding is the state of a bucket, in responses.
type finding struct {
	Rule, Text, Key string
	Verdict         string        // a sentence for the operator
	ForEverybody    bool          `json:",omitempty"`
	Exists          bool          // the key has used tokens, or is blocked
	Decision        *decision     `json:",omitempty"`
	Usage           *bucket.Usage `json:",omitempty"`
	IsPlan          bool          `json:"-"` // other rules have the same name
}

// decision is a bucket.Decision in responses.
type decision struct {
	Allowed, Degraded, WouldDeny bool
	Reason                       bucket.Reason
	Limit                        string
	Remaining                    int64
	RetryAfter, ResetAfter       string
}

// inspect returns the state of a bucket, and the decision about a request for so many tokens.
func (a *admin) inspect(ctx context.Context, t target, tokens int64) (finding, error) {
	f := finding{Rule: t.Rule.Name(), Text: t.Rule.Text(), Key: t.Key, ForEverybody: t.forEverybody}
	usage, err := a.node.Usage(ctx, t.Rule, t.Key)
	if err != nil {
		return f, err
	}
	d, err := a.node.Peek(ctx, t.Rule, t.Key, tokens)
	if err != nil {
		return f, err
	}
	isUsed := func(l bucket.LimitUsage) bool { return l.Used > 0 }
	f.Exists = usage.BlockedFor > 0 || slices.ContainsFunc(slices.Concat(usage.Limits, usage.Penalties), isUsed)
	f.Usage, f.Verdict = &usage, verdict(d, f.Exists, a.node.InForce(t.Rule, t.Key).Mode())
	f.Decision = &decision{
		Allowed: d.Allowed, Degraded: d.Degraded, WouldDeny: d.WouldDeny, Reason: d.Reason, Limit: d.Limit.String(),
		Remaining: d.Remaining, RetryAfter: timeText(d.RetryAfter), ResetAfter: timeText(d.ResetAfter),
	}
	return f, nil
}

func verdict(d bucket.Decision, exists bool, mode bucket.Mode) string {
	switch {
	case mode == bucket.Off:
		return "Allowed, because the rule is off."
	case d.WouldDeny:
		return "Allowed only because the rule is in shadow mode: " + cause(d)
	case !d.Allowed:
		return "Denied: " + cause(d)
	case !exists:
		return "No such bucket: this key has no usage that still counts. Its next request is allowed."
	}
	return fmt.Sprintf("Allowed: %d left of %v.", d.Remaining, d.Limit)
}

func cause(d bucket.Decision) string {
	wait := " The next request can pass in " + timeText(d.RetryAfter) + "."
	if d.RetryAfter == bucket.Never {
		wait = " Such a request can never pass."
	}
	switch d.Reason {
	case bucket.ByBlock:
		return "the key is blocked." + wait
	case bucket.ByPenalty:
		return fmt.Sprintf("the key was denied too often, and the penalty %v applies.", d.Limit) + wait
	case bucket.BySharedBucket:
		return "the memory is full, so the key shares a bucket that others have used up. Raise MaxMemory."
	case bucket.ByPolicy:
		return "no replica that knows the key answers, so the failure policy decides."
	}
	return fmt.Sprintf("the limit %v is used up.", d.Limit) + wait
}

// timeText writes a duration for people, in its two largest units, such as "3 h 20 min".
func timeText(d time.Duration) string {
	if d == bucket.Never {
		return "never"
	}
	s := int64((d + time.Second - 1) / time.Second)
	two := func(large int64, largeUnit string, small int64, smallUnit string) string {
		if small == 0 {
			return fmt.Sprint(large, " ", largeUnit)
		}
		return fmt.Sprint(large, " ", largeUnit, " ", small, " ", smallUnit)
	}
	switch {
	case s < 60:
		return fmt.Sprint(s, " s")
	case s < 3600:
		return two(s/60, "min", s%60, "s")
	case s < 48*3600:
		return two(s/3600, "h", s%3600/60, "min")
	}
	return two(s/86400, "days", s%86400/3600, "h")
}
