package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// action checks a form, and returns what it would do.
type action func(ctx context.Context, form url.Values, operator string) (plan, error)

// plan is a checked action.
type plan struct {
	question string // for a browser, before a dangerous action; or ""
	run      func() (result, error)
}

// result is the result of an action.
type result struct {
	Done      string    `json:",omitempty"` // a sentence for the operator
	Error     string    `json:",omitempty"`
	Buckets   []finding `json:",omitempty"`
	IsPartial bool      `json:"-"` // some replicas may lack the change, or it has no effect yet

	block *cluster.Override // that was made or ended, for the log; or nil
}

// but adds the reason why a change has no effect yet.
func (r result) but(reason string) result {
	r.Done, r.IsPartial = r.Done+" But "+reason, true
	return r
}

// notFound is an error with the status 404.
type notFound string

func (e notFound) Error() string { return string(e) }

// statusOf returns the status for the error of an action: a mistake in the request, or an unreachable owner.
func statusOf(err error) int {
	if err == nil {
		return http.StatusOK
	}
	if _, ok := errors.AsType[notFound](err); ok || errors.Is(err, cluster.ErrUnknownOverride) {
		return http.StatusNotFound
	}
	for _, trouble := range []error{cluster.ErrNoOwner, cluster.ErrNoMemory, cluster.ErrClosed, context.Canceled, context.DeadlineExceeded} {
		if errors.Is(err, trouble) {
			return http.StatusBadGateway
		}
	}
	return http.StatusBadRequest
}

// ruleOf returns the rule that a form names.
func (a *admin) ruleOf(form url.Values) (*bucket.Rule, error) {
	name := form.Get("rule")
	rules := slices.DeleteFunc(a.allRules(), func(r *bucket.Rule) bool { return name == "" || !matches(form, r) })
	switch len(rules) {
	case 0:
		return nil, notFound(fmt.Sprintf("no rule has the name %q", name))
	case 1:
		return rules[0], nil
	}
	return nil, fmt.Errorf("rule: %d rules have the name %q; give one plan, such as %q", len(rules), name, rules[0].FullName())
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
			sources = append(sources, e.Rule.Name()+" needs "+strings.Join(e.Source.Fields, ", "))
		}
	}
	if len(sources) == 0 && form.Get("rule") != "" {
		return nil, notFound(fmt.Sprintf("no rule has the name %q", form.Get("rule")))
	}
	return nil, notFound("no rule makes a key of this; " + cmp.Or(strings.Join(slices.Compact(sources), "; "), "check the customer"))
}

// oneTarget returns the bucket that an action changes.
func (a *admin) oneTarget(ctx context.Context, form url.Values) (target, error) {
	if form.Get("rule") == "" {
		return target{}, errors.New("rule: missing; give the name of a rule")
	}
	targets, err := a.someTargets(ctx, form)
	if err != nil {
		return target{}, err
	}
	if slices.ContainsFunc(targets, func(t target) bool { return t.Key != targets[0].Key }) {
		return target{}, errors.New("the rule has several key functions, which make different keys of this; look the customer up, and give one key as exact")
	}
	t := targets[0]
	if t.forEverybody && !hasExactKey(form) {
		return target{}, fmt.Errorf("all clients share this bucket of %s; if you mean it, give %q as exact", t.Rule.Name(), t.Key)
	}
	return t, nil
}

// String names the bucket in a question.
func (t target) String() string {
	if t.forEverybody {
		return "the bucket that ALL clients share under " + t.Rule.Name()
	}
	return fmt.Sprintf("the key %s under %s", t.Key, t.Rule.Name())
}

func (a *admin) peek(ctx context.Context, form url.Values, _ string) (plan, error) {
	tokens, err := strconv.ParseInt(cmp.Or(form.Get("tokens"), "1"), 10, 64)
	if err != nil {
		return plan{}, fmt.Errorf("tokens: %q is not a whole number", form.Get("tokens"))
	}
	return plan{run: func() (result, error) {
		buckets, err := a.lookUp(ctx, form, tokens)
		return result{Buckets: buckets}, err
	}}, nil
}

// lookUp returns the state of all buckets of a customer. Among several buckets, one error hides no other.
func (a *admin) lookUp(ctx context.Context, form url.Values, tokens int64) (found []finding, err error) {
	targets, err := a.someTargets(ctx, form)
	if err != nil {
		return nil, err
	}
	for _, t := range targets {
		f, err := a.inspect(ctx, t, tokens)
		switch {
		case err != nil && len(targets) == 1:
			return nil, err
		case errors.Is(err, cluster.ErrNotRateLimit):
			f.Verdict = "This rule limits running requests. It denies only while too many of them run, and keeps no usage."
		case err != nil:
			f.Verdict = "Unknown: " + err.Error()
		}
		f.IsPlan = slices.ContainsFunc(targets, func(o target) bool { return o.Rule.Name() == f.Rule && o.Rule.Text() != f.Text })
		found = append(found, f)
	}
	return found, nil
}

func (a *admin) reset(ctx context.Context, form url.Values, _ string) (plan, error) {
	t, err := a.oneTarget(ctx, form)
	if err != nil {
		return plan{}, err
	}
	f, err := a.inspect(ctx, t, 0)
	if err != nil {
		return plan{}, err
	}
	if !f.Exists {
		return plan{}, notFound(t.Rule.Name() + ": no such bucket, so nothing was reset")
	}
	return plan{fmt.Sprintf("Reset %v? Its usage is deleted, and a block ends.", t), func() (result, error) {
		if err := a.node.Reset(ctx, t.Rule, t.Key); err != nil {
			return result{}, err
		}
		return a.doneByOwner(t.Rule.Name() + ": all buckets of the key are full"), nil
	}}, nil
}

func (a *admin) block(ctx context.Context, form url.Values, operator string) (plan, error) {
	t, err := a.oneTarget(ctx, form)
	if err != nil {
		return plan{}, err
	}
	d, err := time.ParseDuration(form.Get("time"))
	if err != nil || d <= 0 {
		return plan{}, fmt.Errorf("time: %q is not a duration such as 10m or 24h", form.Get("time"))
	}
	return plan{fmt.Sprintf("Block %v for %s?", t, timeText(d)), func() (result, error) {
		o := cluster.Override{Rule: t.Rule.Name(), Key: t.Key, Block: true, Until: time.Now().Add(d), By: operator, Note: form.Get("label")}
		_, replicas, err := a.node.Override(ctx, o)
		done := a.done(t.Rule.Name()+": the key is blocked for "+timeText(d)+". In force for ", replicas)
		done.block = &o
		if mode := a.node.InForce(t.Rule, t.Key).Mode(); mode != bucket.Enforce {
			done = done.but(fmt.Sprintf("%s is in the mode %v, and denies no request.", t.Rule.Name(), mode))
		}
		return done, err
	}}, nil
}

func (a *admin) end(ctx context.Context, form url.Values, operator string) (plan, error) {
	return plan{run: func() (result, error) {
		replicas, err := a.node.EndOverride(ctx, form.Get("id"), operator)
		done := a.done("The override has ended. Set on ", replicas)
		for _, o := range a.node.Overrides() {
			if o.ID == form.Get("id") {
				done.block = &o
			}
		}
		return done, err
	}}, nil
}

// setMode changes the mode of a rule, or of all rules if the form has the rule "".
func (a *admin) setMode(ctx context.Context, form url.Values, operator string) (plan, error) {
	rule, err := a.ruleOf(form)
	isForAll := slices.Equal(form["rule"], []string{""})
	if err != nil && !isForAll {
		return plan{}, err
	}
	var mode bucket.Mode
	if err := mode.UnmarshalText([]byte(form.Get("mode"))); err != nil {
		return plan{}, err
	}
	o := cluster.Override{Change: "mode " + mode.String(), Until: time.Now().Add(bucket.Day), By: operator}
	if rule != nil {
		o.Rule = rule.FullName()
	}
	name := cmp.Or(o.Rule, "every rule")
	return plan{fmt.Sprintf("Give %s the mode %v for a day, on all replicas?", name, mode), func() (result, error) {
		_, replicas, err := a.node.Override(ctx, o)
		done := a.done(fmt.Sprintf("%s has the mode %v. Set on ", name, mode), replicas)
		if all := modeOfAll(a.node.Overrides()); all != bucket.Enforce && all != mode {
			done = done.but(fmt.Sprintf("the mode %v of all rules comes first.", all))
		}
		return done, err
	}}, nil
}

// setLimit changes limits of a rule for a day.
func (a *admin) setLimit(ctx context.Context, form url.Values, operator string) (plan, error) {
	rule, err := a.ruleOf(form)
	if err != nil {
		return plan{}, err
	}
	change, err := bucket.ParseChange(form.Get("limit"))
	if err != nil {
		return plan{}, fmt.Errorf("limit: %w", err)
	}
	before := a.node.InForce(rule, "")
	after, err := before.Apply(change)
	if err != nil {
		return plan{}, fmt.Errorf("limit: %w", err)
	}
	question := fmt.Sprintf("Change %s from “%s” to “%s” for a day, on all replicas?", rule.FullName(), before.Text(), after.Text())
	return plan{question, func() (result, error) {
		o := cluster.Override{Rule: rule.FullName(), Change: change.String(), Until: time.Now().Add(bucket.Day), By: operator}
		_, replicas, err := a.node.Override(ctx, o)
		return a.done(fmt.Sprintf("%s is “%s”. Set on ", o.Rule, after.Text()), replicas), err
	}}, nil
}

// doneByOwner confirms a change that the owner of a key has made for all who can ask it.
func (a *admin) doneByOwner(text string) result {
	reachable := slices.DeleteFunc(a.node.Status().Members, func(m cluster.Member) bool { return !m.Reachable })
	return a.done(text+". In force for ", len(reachable))
}

func (a *admin) done(text string, replicas int) result {
	text += count(replicas, "replica") + "."
	s := a.node.Status()
	silent, lost := len(s.Members)-replicas, len(s.LostMembers)
	if silent > 0 {
		text += " Not confirmed by " + count(silent, "member") + "."
	}
	if lost > 0 {
		text += " Not reached: " + count(lost, "lost member") + "."
	}
	return result{Done: text, IsPartial: silent > 0 || lost > 0}
}

// count writes a number with its noun.
func count[N int | int64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprint(n, " ", noun, "s")
}
