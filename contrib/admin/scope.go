package admin

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// scope is what an override is for. A confirmation compares its rules before and after the
// override.
type scope struct {
	name        string         // of a rule or a plan; "" for all rules
	key, digest string         // "" for all keys
	text        string         // for a question
	rules       []*bucket.Rule // the known rules under the name, without overrides
}

// scopeOf returns the rule that a form names, and the key if it names one.
func (a *admin) scopeOf(ctx context.Context, form url.Values) (scope, error) {
	name := form.Get("rule")
	if namesKey(form) {
		t, err := a.oneTarget(ctx, form)
		if err != nil {
			return scope{}, err
		}
		return a.scopeOfKey(t, name)
	}
	rules := a.rulesNamed(name)
	if name == "" || len(rules) == 0 {
		return scope{}, notFound(fmt.Sprintf("no rule has the name %q", name))
	}
	return scope{name: name, text: "all keys under " + name, rules: rules}, nil
}

func (a *admin) scopeOfKey(t target, name string) (scope, error) {
	if t.Key == "" {
		return scope{}, errors.New("an override can't apply to the empty key; change the rule's limits instead, or set them to 0 to block all requests")
	}
	others := slices.DeleteFunc(a.rulesNamed(name), func(r *bucket.Rule) bool { return r.FullName() == t.Rule.FullName() })
	return scope{name, t.Key, a.digest(t.Bucket), t.under(name), append([]*bucket.Rule{t.Rule}, others...)}, nil
}

// doubtAboutKey says why the key of a scope may be nobody's, or is "".
func (a *admin) doubtAboutKey(ctx context.Context, s scope) string {
	if s.key == "" {
		return ""
	}
	for _, rule := range s.rules {
		if usage, err := a.node.Usage(ctx, rule, s.key); err != nil || hasUsedTokens(usage) {
			return ""
		}
	}
	if _, err := netip.ParsePrefix(s.key); err == nil {
		return "this key has no usage. An override is for exactly one key; for all addresses of a network, write an exception in the rules file."
	}
	return "this key has no usage, so check it for a typo."
}

// inForce returns the rules of a scope as they decide now.
func (a *admin) inForce(s scope) (rules []*bucket.Rule) {
	for _, rule := range s.rules {
		rules = append(rules, a.node.InForce(rule, s.key))
	}
	return rules
}

// predict returns the rules of a scope as they would decide with a new override.
func (a *admin) predict(s scope, o cluster.OverrideInfo) []*bucket.Rule {
	rules, all := a.inForce(s), a.node.Overrides()
	for i, rule := range rules {
		if !reaches(o.Rule, rule) {
			continue
		}
		stronger := slices.DeleteFunc(applying(all, rule, s.digest), func(other cluster.OverrideInfo) bool { return strength(other) <= strength(o) })
		for _, next := range append([]cluster.OverrideInfo{o}, stronger...) {
			if changed, err := rules[i].Apply(changeOf(next)); err == nil {
				rules[i] = changed
			}
		}
	}
	return rules
}

// effects says for each rule of a scope what differs after a change.
func (s scope) effects(change bucket.Change, before, after []*bucket.Rule) (effects []string) {
	for i, rule := range s.rules {
		text := differences(before[i], after[i])
		wanted, err := before[i].Apply(change)
		switch {
		case text != "":
		case change.String() == "": // a block, or the end of an override
			continue
		case !reaches(s.name, rule):
			text = fmt.Sprintf("not affected, and stays in mode %v", after[i].Mode())
		case err != nil:
			text = "no effect, because it has no such limit"
		case differences(before[i], wanted) != "":
			text = "no effect while a stronger override is in force"
		default:
			text = "the same as now"
		}
		effects = append(effects, rule.FullName()+": "+text+".")
	}
	return effects
}

// differences says what a change has made of a rule, and which limits stay. It is "" if nothing
// differs.
func differences(before, after *bucket.Rule) string {
	var changed, kept []string
	for i, l := range before.Limits() {
		if old, next := limitText(l), limitText(after.Limits()[i]); old != next {
			changed = append(changed, "from "+old+" to "+next)
		} else {
			kept = append(kept, old+" stays")
		}
	}
	if len(changed) > 0 {
		changed = append(changed, kept...)
	}
	if before.Mode() != after.Mode() {
		text := fmt.Sprintf("from mode %v to %v", before.Mode(), after.Mode())
		if after.Mode() != bucket.Enforce {
			text += ", which denies no requests"
		}
		changed = append(changed, text)
	}
	return strings.Join(changed, "; ")
}

// hindrance says why an override doesn't do yet what the operator expects, or is "". rules are in
// force with it.
func hindrance(o cluster.OverrideInfo, rules []*bucket.Rule) string {
	for _, rule := range rules {
		if !reaches(o.Rule, rule) {
			continue
		}
		if o.Block && rule.Mode() != bucket.Enforce {
			return fmt.Sprintf("%s is in mode %v and denies no requests.", rule.FullName(), rule.Mode())
		}
		if wanted, err := rule.Apply(changeOf(o)); err == nil && differences(rule, wanted) != "" {
			return fmt.Sprintf("a stronger override takes precedence for %s.", rule.FullName())
		}
	}
	return ""
}
