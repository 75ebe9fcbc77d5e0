package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/catalog"
	"github.com/shoal-dev/shoal/internal/middleware"
)

// Bucket identifies the buckets of one key under a rule, for Options.Find.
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
		if slices.ContainsFunc(routes, func(e route) bool { return e.Rule.FullName() == rule.FullName() }) {
			continue
		}
		var sources []catalog.Source // of the other plans
		for _, e := range routes {
			if e.Rule.Name() == rule.Name() {
				sources = append(sources, e.Source)
			}
		}
		if len(sources) == 0 {
			sources = chosen
		}
		for _, source := range sources {
			all = append(all, route{Rule: rule, Source: source})
		}
	}
	for i, e := range all {
		all[i].Rule = withoutPriority(e.Rule)
	}
	return all
}

// route is a limit of a middleware.
type route = catalog.Entry[*bucket.Rule]

func (a *admin) routes() []route { return catalog.List(a.node) }

// field is something that an operator can enter about a customer.
type field struct {
	Name  string
	Rules []string // the names of the rules whose keys need it
}

// Hint says what the field is good for.
func (f field) Hint() string { return "for " + someOf(f.Rules) }

// fields returns the fields that the key functions read, sorted by name.
func (a *admin) fields() (all []field) {
	rules := map[string][]string{}
	for _, e := range a.entries() {
		for _, name := range formFields(e.Source) {
			rules[name] = append(rules[name], e.Rule.Name())
		}
	}
	for _, name := range slices.Sorted(maps.Keys(rules)) {
		slices.Sort(rules[name])
		all = append(all, field{name, slices.Compact(rules[name])})
	}
	return all
}

// formFields returns the names that the fields of a source have in forms. The name of a Go function
// means little to an operator, so its field is called "key", unless the source has several.
func formFields(source catalog.Source) []string {
	names := slices.Clone(source.Fields)
	isFunc := func(name string) bool { return strings.HasPrefix(name, catalog.FuncPrefix) }
	first := slices.IndexFunc(names, isFunc)
	if hasOneFunc := first >= 0 && !slices.ContainsFunc(names[first+1:], isFunc); hasOneFunc {
		names[first] = "key"
	}
	return names
}

// target is a bucket that a form names.
type target struct {
	Bucket
	forEverybody bool // the key doesn't depend on the customer
}

// matches reports whether a form allows the rule. The text tells apart rules with one name, such as
// those of tenants.
func matches(form url.Values, rule *bucket.Rule) bool {
	return isUnder(rule, form.Get("rule")) && cmp.Or(form.Get("text"), rule.Text()) == rule.Text()
}

// targets returns the buckets of the customer in a form. If Options.Find knows the customer's plan,
// the other plans are left out.
func (a *admin) targets(ctx context.Context, form url.Values) (found []target, err error) {
	own, err := a.find(ctx, form)
	if err != nil {
		return nil, err
	}
	derived, deriveErr := a.derive(ctx, form)
	if deriveErr != nil && form.Get("key") == "" { // "key" stands for any field, so it needn't fit every source
		return nil, deriveErr
	}
	derived = slices.DeleteFunc(derived, func(t target) bool {
		return slices.ContainsFunc(own, func(o target) bool {
			return o.Key == t.Key && o.Rule.Name() == t.Rule.Name() && o.Rule.String() != t.Rule.String()
		})
	})
	isExact := hasExactKey(form)
	for _, t := range slices.Concat(derived, own, a.amongTopKeys(form)) {
		if isExact {
			t.Key = form.Get(exactField)
		}
		t.forEverybody = t.forEverybody || t.Key == ""
		hasKey := t.Key != "" || isExact
		isKnown := slices.ContainsFunc(found, func(o target) bool { return o.Key == t.Key && o.Rule.String() == t.Rule.String() })
		if hasKey && !isKnown && matches(form, t.Rule) {
			found = append(found, t)
		}
	}
	if len(found) == 0 {
		return nil, deriveErr
	}
	return found, nil
}

// derive makes the keys for the customer in a form, as the routes do. A key is "" if the form lacks
// its fields. The error is that of a source which the form doesn't fit.
func (a *admin) derive(ctx context.Context, form url.Values) (found []target, deriveErr error) {
	for _, e := range a.entries() {
		if !matches(form, e.Rule) {
			continue
		}
		key, err := a.keyFor(ctx, e, form)
		if isAbsent := errors.Is(err, middleware.ErrNoKey) || errors.Is(err, middleware.ErrExempt); !isAbsent {
			deriveErr = cmp.Or(deriveErr, err)
		}
		anybody, _ := e.Source.Key(nil)
		found = append(found, target{Bucket{e.Rule, key}, anybody != "" && anybody == cmp.Or(form.Get(exactField), key)})
	}
	return found, deriveErr
}

// find returns the buckets that Options.Find has for the customer in a form, and that the form
// allows.
func (a *admin) find(ctx context.Context, form url.Values) (found []target, err error) {
	customer := strings.TrimSpace(form.Get(fieldPrefix + customerField))
	if customer == "" || a.options.Find == nil {
		return nil, nil
	}
	buckets, err := a.options.Find(ctx, customer)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", customerField, err)
	}
	for _, b := range buckets {
		if matches(form, b.Rule) {
			found = append(found, target{Bucket: b})
		}
	}
	return found, nil
}

// amongTopKeys returns the exact key of a form under the rules of its last requests, which the page
// may not know otherwise.
func (a *admin) amongTopKeys(form url.Values) (found []target) {
	if !hasExactKey(form) {
		return nil
	}
	for _, top := range a.node.TopKeys() {
		for _, k := range slices.Concat(top.Used, top.Denied) {
			if k.Key == form.Get(exactField) {
				found = append(found, target{Bucket: Bucket{withoutPriority(k.Rule), k.Key}})
			}
		}
	}
	return found
}

// namesKey reports whether a form is about one key. An empty field counts, so that a script with an
// unset variable doesn't change a rule for all keys.
func namesKey(form url.Values) bool {
	for name := range form {
		if name == "key" || name == exactField || strings.HasPrefix(name, fieldPrefix) {
			return true
		}
	}
	return false
}

// hasExactKey reports whether a form gives the key as the limiter has it. That key may be empty, as
// under a rule of envoyrls without a free value. But beside a customer, an empty field is only an
// unused one.
func hasExactKey(form url.Values) bool {
	if form.Get(exactField) != "" {
		return true
	}
	return form.Has(exactField) && form.Get("key") == "" && len(customerOf(form)) == 0
}

// keyFor makes the key of a form under a rule. Spaces around a value usually come from copying it,
// so they count only if the key with them has a bucket.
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
	if usage, _ := a.node.Usage(ctx, e.Rule, asTyped); exists(usage) && !usage.Shared {
		return asTyped, nil
	}
	return key, err
}

// valuesFor returns the values of a form for a source. "key" is short for the only field of a
// source.
func valuesFor(source catalog.Source, form url.Values) catalog.Values {
	values := catalog.Values{}
	for i, name := range formFields(source) {
		value := form.Get(fieldPrefix + name)
		if len(source.Fields) == 1 {
			value = cmp.Or(value, form.Get("key"))
		}
		values[source.Fields[i]] = value
	}
	return values
}

// someTargets is targets, with an error that says what to enter if there are none.
func (a *admin) someTargets(ctx context.Context, form url.Values) ([]target, error) {
	targets, err := a.targets(ctx, form)
	if err != nil || len(targets) > 0 {
		return targets, err
	}
	var sources []string
	for _, e := range a.entries() {
		if matches(form, e.Rule) && len(e.Source.Fields) > 0 {
			sources = append(sources, e.Rule.Name()+" needs "+strings.Join(formFields(e.Source), ", "))
		}
	}
	if len(sources) == 0 && form.Get("rule") != "" {
		return nil, notFound(fmt.Sprintf("no rule has the name %q", form.Get("rule")))
	}
	return nil, notFound("no rule can derive a key from this input; " + cmp.Or(strings.Join(slices.Compact(sources), "; "), "check the customer"))
}

// oneTarget returns the bucket that an action changes.
func (a *admin) oneTarget(ctx context.Context, form url.Values) (target, error) {
	if form.Get("rule") == "" {
		return target{}, errors.New("rule: missing; set it to the name of a rule")
	}
	targets, err := a.someTargets(ctx, form)
	if err != nil {
		return target{}, err
	}
	if slices.ContainsFunc(targets, func(t target) bool { return t.Key != targets[0].Key }) {
		return target{}, errors.New("the rule has several key functions, which derive different keys from this input; look up the customer, and set exact to one of the keys")
	}
	t := targets[0]
	if t.forEverybody && !hasExactKey(form) {
		return target{}, fmt.Errorf("all clients share this bucket of %s; to change it anyway, set exact to %q", t.Rule.Name(), t.Key)
	}
	return t, nil
}

// String names the bucket in a question.
func (t target) String() string { return t.under(t.Rule.Name()) }

// under names the bucket under the name of its rule or plan.
func (t target) under(name string) string {
	if t.forEverybody {
		return "the bucket that ALL clients share under " + name
	}
	return fmt.Sprintf("the key %s under %s", t.Key, name)
}
