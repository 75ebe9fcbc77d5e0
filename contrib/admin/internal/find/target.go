// Package find determines which buckets a form of the admin page selects: under which rules and plans, and
// with which keys. Package judge then reports the state of those buckets.
package find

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
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin/internal/format"
)

// A Finder finds buckets. It is safe for concurrent use.
type Finder struct {
	Node   *cluster.Node
	Listed func() []*bucket.Rule                                        // see admin.Options.Rules
	Find   func(ctx context.Context, customer string) ([]Bucket, error) // see admin.Options.Find; may be nil
}

// Bucket identifies the buckets of one key under a rule.
type Bucket struct {
	Rule *bucket.Rule
	Key  string
}

// A Target is a bucket that a form selects.
type Target struct {
	Bucket
	IsSharedByAll bool // the key doesn't depend on the customer
	Origin        Origin
	Input         string        // what the operator has entered to get Key, or "" if the form has the key itself
	Customer      string        // the name for which Finder.Find has returned this bucket, or ""
	Entered       bucket.Change // the customer's own limits, as far as the operator has entered them
}

// An Origin says how the page knows the rule of a target.
type Origin int

// The values of Origin.
const (
	Listed   Origin = iota // from a middleware or Finder.Listed
	Supplied               // from Finder.Find, for this customer
	LastSeen               // from the key's last request, because the rule is known only from the node's top keys
)

// A Group identifies the buckets of one key under all plans of a rule.
type Group struct{ name, key string }

// Group returns the group of b.
func (b Bucket) Group() Group { return Group{b.Rule.Name(), b.Key} }

// OwnRule returns the target's rule with the limits that the operator has entered.
func (t Target) OwnRule() *bucket.Rule {
	if len(t.Entered.Limits) == 0 {
		return t.Rule
	}
	own, _ := t.Rule.Apply(t.Entered) // Enter has checked it
	return own
}

// NotFoundError is an error that results in HTTP status 404.
type NotFoundError string

func (e NotFoundError) Error() string { return string(e) }

// ConflictError is an error that results in HTTP status 409: the operator has acted on a state that
// has changed since.
type ConflictError string

func (e ConflictError) Error() string { return string(e) }

// Targets returns the buckets of the form's customer. If there are none, the error tells the operator
// what to enter.
func (f *Finder) Targets(ctx context.Context, form url.Values) ([]Target, error) {
	targets, err := f.targets(ctx, form)
	if err != nil || len(targets) > 0 {
		return onPlan(targets, form.Get(PlanField)), err
	}
	return nil, cmp.Or(f.otherRuleError(ctx, form), f.missingInputError(form))
}

// otherRuleError explains why a form selects no bucket, if the customer has another plan than the form
// names, or the rule has another text. Otherwise it returns nil.
func (f *Finder) otherRuleError(ctx context.Context, form url.Values) error {
	name, _, hasPlan := strings.Cut(form.Get("rule"), "@")
	if !hasPlan && form.Get("text") == "" {
		return nil
	}
	byName := maps.Clone(form)
	byName.Set("rule", name)
	byName.Del("text")
	current, _ := f.targets(ctx, byName)
	for _, t := range current {
		if MatchesName(t.Rule, form.Get("rule")) {
			return ConflictError(fmt.Sprintf("the rule %s has changed, and is now %s; check the customer again", t.Rule.FullName(), t.Rule.Text()))
		}
	}
	if i := slices.IndexFunc(current, func(t Target) bool { return t.Origin == Supplied }); i >= 0 {
		return ConflictError(fmt.Sprintf("the customer has %s, and not %s; check the customer again", current[i].Rule.FullName(), form.Get("rule")))
	}
	return nil
}

// onPlan narrows the targets to the given plan: for "gold", it keeps api@gold and drops api@free. A rule that
// doesn't have the given plan keeps all its plans.
func onPlan(targets []Target, plan string) []Target {
	hasPlan := map[Group]bool{}
	for _, t := range targets {
		hasPlan[t.Group()] = hasPlan[t.Group()] || PlanOf(t.Rule) == plan
	}
	return slices.DeleteFunc(targets, func(t Target) bool { return hasPlan[t.Group()] && PlanOf(t.Rule) != plan })
}

// OneKey returns the targets of an action, which all have the same key. The first is the bucket that the
// action changes, and any others are that key under the other plans that the form selects. OneKey fails if
// the form names no rule, or yields several keys.
func (f *Finder) OneKey(ctx context.Context, form url.Values) ([]Target, error) {
	if form.Get("rule") == "" {
		return nil, errors.New("rule: missing; set it to the name of a rule")
	}
	targets, err := f.Targets(ctx, form)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(targets, func(t Target) bool { return t.Key != targets[0].Key }) {
		return nil, errors.New("the rule has several key functions, which derive different keys from this input; look up the customer, and set exact to one of the keys")
	}
	isSeen := map[string]bool{} // a rule and its low-priority version share their buckets, so keep only one
	targets = slices.DeleteFunc(targets, func(t Target) (isRepeated bool) {
		id := WithoutPriority(t.Rule).String()
		isRepeated, isSeen[id] = isSeen[id], true
		return isRepeated
	})
	// The name "api" selects the rule api and plans such as api@gold. Move the exact match to the front.
	i := max(0, slices.IndexFunc(targets, func(t Target) bool { return t.Rule.FullName() == form.Get("rule") }))
	targets[0], targets[i] = targets[i], targets[0]
	if t := targets[0]; t.IsSharedByAll && !hasExactKey(form) {
		return nil, fmt.Errorf("all clients share this bucket of %s; to change it anyway, set exact to %q", t.Rule.Name(), t.Key)
	}
	return targets, Enter(targets, form)
}

// Enter parses the customer's own limits in the form's OwnField, and stores them in Entered of each target
// that the form selects and whose rule they fit. It fails if no target takes them, and does nothing if the
// field is empty.
func Enter(targets []Target, form url.Values) error {
	if form.Get(OwnField) == "" {
		return nil
	}
	change, err := bucket.ParseChange(form.Get(OwnField))
	isValid, fits, example := err == nil && !change.HasMode, false, targets[0].Rule
	for i, t := range targets {
		if !formSelects(form, t.Rule) || hasExactKey(form) && t.Key != form.Get(ExactField) {
			continue
		}
		example = t.Rule
		if _, err := t.Rule.Apply(change); isValid && err == nil {
			targets[i].Entered, fits = change, true
		}
	}
	if !fits {
		return fmt.Errorf("limit: write the limit as “%s”, with the customer's numbers; other periods or algorithms need Options.Find in a Go service", bucket.Change{Limits: example.Limits()})
	}
	return nil
}

// EnterChecked is like Enter, for the limits that the operator has entered earlier, and that the form
// remembers; see CheckedField. It skips limits that no longer fit their rule, as after an edit of the rule.
func EnterChecked(targets []Target, form url.Values) {
	for i, t := range targets {
		if text := form.Get(CheckedField(t.Rule.FullName(), t.Key)); text != "" {
			_ = Enter(targets[i:i+1], url.Values{OwnField: {text}})
		}
	}
}

// missingInputError says what a form needs to select a bucket.
func (f *Finder) missingInputError(form url.Values) error {
	name := form.Get("rule")
	if name != "" && len(f.RulesNamed(name)) == 0 && customerName(form) == "" {
		return NotFoundError(fmt.Sprintf("no rule has the name %q", name))
	}
	if name == "" && !hasInput(form) {
		var fields []string
		if f.Find != nil {
			fields = append(fields, customerField)
		}
		for _, field := range f.Fields() {
			fields = append(fields, field.Name)
		}
		return NotFoundError("enter the customer in one of the fields: " + cmp.Or(format.List(fields), ExactField))
	}
	var needs []string
	for _, e := range f.rulesWithKeySources() {
		if formSelects(form, e.Rule) && len(e.Source.Fields) > 0 {
			needs = append(needs, e.Rule.Name()+" needs "+strings.Join(formFields(e.Source), ", "))
		}
	}
	needs = slices.Compact(needs)
	first := strings.Join(needs[:min(len(needs), format.MaxNames)], "; ")
	return NotFoundError("no rule can derive a key from this input; " + cmp.Or(first, "check the customer"))
}
