package action

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/admin/internal/find"
	"github.com/shoal-dev/shoal/contrib/admin/internal/format"
	"github.com/shoal-dev/shoal/contrib/admin/internal/judge"
	"github.com/shoal-dev/shoal/contrib/admin/internal/wording"
)

// A scope is the set of rules and keys to which an override applies. The page compares these rules
// before and after the override to describe its effects.
type scope struct {
	name        string         // rule or plan name; "" for all rules
	key, digest string         // "" for all keys
	customer    string         // see find.Target
	description string         // description for the confirmation prompt
	rules       []*bucket.Rule // known rules that match name, without overrides applied
	// targets has the key's buckets under the plans that the customer may have, and found has their present
	// state. targets[i] and found[i] belong to rules[i]; any further rules are plans that the customer
	// doesn't have. Both are nil if the scope is for all keys.
	targets []find.Target
	found   []judge.Finding
}

// scopeOf returns the scope that a form selects: a rule, and one key or all.
func (a *actions) scopeOf(ctx context.Context, form url.Values) (scope, error) {
	name := form.Get("rule")
	if name == "" {
		return scope{}, errors.New("rule: missing; set it to the name of a rule, or post all=rules to /mode for the kill switch")
	}
	if find.HasKeyField(form) {
		targets, err := a.finder.OneKey(ctx, form)
		if err != nil {
			return scope{}, err
		}
		return a.scopeOfKey(ctx, targets, name)
	}
	rules := a.finder.RulesNamed(name)
	if len(rules) == 0 {
		return scope{}, find.NotFoundError(fmt.Sprintf("no rule has the name %q", name))
	}
	if form.Get(AllField) != AllKeys {
		return scope{}, errors.New("key: missing; name a customer, or send all=keys to change the rule for everybody")
	}
	return scope{name: name, description: "all keys under " + name, rules: rules}, nil
}

func (a *actions) scopeOfKey(ctx context.Context, targets []find.Target, name string) (scope, error) {
	t := targets[0]
	if t.Key == "" {
		return scope{}, errors.New("an override can't apply to the empty key; change the rule's limits instead, or set them to 0 to block all requests")
	}
	found, err := a.judge().Inspect(ctx, targets, 1)
	s := scope{name: name, key: t.Key, customer: t.Customer, digest: a.node.Locate(t.Rule, t.Key).Digest, description: wording.Bucket(t, name), targets: targets, found: found}
	isTarget := map[string]bool{}
	for _, t := range targets {
		s.rules, isTarget[t.Rule.FullName()] = append(s.rules, t.OwnRule()), true
	}
	s.rules = append(s.rules, slices.DeleteFunc(a.finder.RulesNamed(name), func(r *bucket.Rule) bool { return isTarget[r.FullName()] })...)
	return s, err
}

func (a *actions) judge() *judge.Judge { return judge.New(a.node, a.finder.Rules()) }

// rulesInForce returns the scope's rules with the current overrides and exceptions applied.
func (a *actions) rulesInForce(s scope) (rules []*bucket.Rule) {
	for _, rule := range s.rules {
		rules = append(rules, a.node.InForce(rule, s.key))
	}
	return rules
}

// effectsOf describes how a change takes the scope's rules from before to after.
func (s scope) effectsOf(change bucket.Change, before, after []*bucket.Rule) []string {
	effects := make([]wording.Effect, len(before))
	for i := range effects {
		effects[i] = wording.Effect{Before: before[i], After: after[i]}
	}
	for i, f := range s.found {
		effects[i].MayDiffer = f.MayDiffer
	}
	texts := format.Sentences(wording.Effects(s.name, change, effects))
	hasOtherPlans := s.key != "" && len(s.rules) > len(s.targets)
	texts.AddIf(hasOtherPlans && change.String() != "", "This applies under all plans of "+s.name+", also if the customer moves to another one.")
	return texts
}

// otherPlansWarning returns a warning if a change for one key lowers a limit of a plan that the customer
// doesn't have now, or else "".
func (s scope) otherPlansWarning(before, after []*bucket.Rule) string {
	var lowered []string
	for i := len(s.targets); i < len(before) && s.key != ""; i++ {
		if !slices.EqualFunc(before[i].Limits(), after[i].Limits(), func(old, next bucket.Limit) bool { return next.Count >= old.Count }) {
			lowered = append(lowered, before[i].FullName())
		}
	}
	if lowered == nil {
		return ""
	}
	return "this lowers the limit that the customer would have under " + format.List(lowered) + "."
}

// mayDiffer reports whether the scope's key may have a count or burst of its own under a limit. text
// identifies the limit; see find.LimitText.
func (s scope) mayDiffer(text string) bool {
	return slices.ContainsFunc(s.found, func(f judge.Finding) bool {
		i := slices.IndexFunc(f.InForce.Limits(), func(l bucket.Limit) bool { return find.LimitText(l) == text })
		return i >= 0 && f.MayDiffer[i]
	})
}

// unusedKeyWarning returns a warning if the scope's key has no usage and so may be wrong, or else "".
func (s scope) unusedKeyWarning() string {
	if s.key == "" || slices.ContainsFunc(s.found, func(f judge.Finding) bool { return f.Err != nil || find.HasUsedTokens(f.Usage) }) {
		return ""
	}
	if _, err := netip.ParsePrefix(s.key); err == nil {
		return "this key has no usage. An override is for exactly one key; for all addresses of a network, write an exception in the rules file."
	}
	return "this key has no usage, so check it for a typo."
}

// usedUpWarning returns a warning if the scope's key has already used up a limit that a change sets, or
// else "". after has the rules in force with that change.
func (s scope) usedUpWarning(change bucket.Change, after []*bucket.Rule) string {
	for i, f := range s.found {
		isSet, limits := judge.Touches(change, after[i]), after[i].Limits()
		for j, u := range f.Usage.Limits {
			isUsedUp := u.Used > limits[j].Capacity() || u.Used >= max(limits[j].Count, limits[j].Capacity()) // using up a burst below the count isn't enough: it soon refills
			if isSet[j] && isUsedUp && after[i].Mode() == bucket.Enforce {
				return fmt.Sprintf("the key has used %s, so it will be denied under %s.", format.Number(u.Used), format.Limit(limits[j]))
			}
		}
	}
	return ""
}
