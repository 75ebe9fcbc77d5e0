package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/exception"
)

// This file contains the actions that create and end overrides.

// Prefixes of form field names. Each is followed by the text of the limit to edit.
const (
	countPrefix = "count:"
	burstPrefix = "burst:"
)

// setLimit changes the count and the burst of limits, for a rule or for one key.
func (a *admin) setLimit(ctx context.Context, form url.Values, operator string) (proposal, error) {
	s, err := a.scopeOf(ctx, form)
	if err != nil {
		return proposal{}, err
	}
	change, err := parseLimitChange(form)
	if err != nil {
		return proposal{}, err
	}
	if unfit, err := incompatibleRules(s.rules, change); len(unfit) == len(s.rules) {
		return proposal{}, fmt.Errorf("limit: %w", err)
	}
	return a.proposeOverride(ctx, form, "Change the limits of "+s.description, s, cluster.OverrideInfo{Change: change.String(), By: operator})
}

// setMode changes the mode of a rule or of one key, or of all rules.
func (a *admin) setMode(ctx context.Context, form url.Values, operator string) (p proposal, err error) {
	s := scope{rules: a.allRules()}
	if form.Get(allField) != allRules {
		if s, err = a.scopeOf(ctx, form); err != nil {
			return p, err
		}
	}
	change := bucket.Change{HasMode: true}
	if err := change.Mode.UnmarshalText([]byte(form.Get("mode"))); err != nil {
		return p, err
	}
	if s.name == "" && change.Mode == bucket.Enforce {
		return p, errors.New("mode: the kill switch must be off or shadow; to restore each rule's own mode, end that override")
	}
	question := fmt.Sprintf("Switch %s to mode %v", s.description, change.Mode)
	if s.name == "" {
		question = fmt.Sprintf("Use the kill switch in mode %v and let ALL clients in, even blocked ones,", change.Mode)
	}
	return a.proposeOverride(ctx, form, question, s, cluster.OverrideInfo{Change: change.String(), By: operator})
}

// block denies a key under all plans of a rule.
func (a *admin) block(ctx context.Context, form url.Values, operator string) (proposal, error) {
	t, err := a.oneTarget(ctx, form)
	if err != nil {
		return proposal{}, err
	}
	s, err := a.scopeOfKey(t, t.Rule.Name())
	if err != nil {
		return proposal{}, err
	}
	return a.proposeOverride(ctx, form, "Block "+s.description, s, cluster.OverrideInfo{Block: true, By: operator})
}

// proposeOverride fills in o from the form and the scope, and returns a proposal to create that
// override. question is the start of the confirmation prompt, to which propose appends " until
// <date>?".
func (a *admin) proposeOverride(ctx context.Context, form url.Values, question string, s scope, o cluster.OverrideInfo) (p proposal, err error) {
	o.Rule, o.Digest, o.Note = s.name, s.digest, noteOf(form)
	if o.Until, err = parseUntil(form.Get("until"), time.Now()); err != nil {
		return p, err
	}
	before := a.rulesInForce(s)
	p.Question = fmt.Sprintf("%s until %s?", question, formatDate(o.Until))
	p.Effects = s.describeEffects(changeOf(o), before, a.predictRules(s, o))
	for _, earlier := range a.node.Overrides() {
		if replaces(o, earlier) {
			p.Effects = append(p.Effects, "This ends: "+overrideSummary(earlier)+".")
		} else if masks(o, earlier) {
			p.Effects = append(p.Effects, "Afterwards this applies again, unless you end it: "+overrideSummary(earlier)+".")
		}
	}
	hasExceptions := func(r *bucket.Rule) bool { return len(exception.List(r)) > 0 }
	if o.Rule != "" && o.Digest == "" && slices.ContainsFunc(s.rules, hasExceptions) {
		p.Effects = append(p.Effects, "Exceptions in the rules file take precedence for their keys.")
	}
	keyWarning := a.unusedKeyWarning(ctx, s)
	if keyWarning != "" {
		p.Warning = "Note that " + keyWarning
	}
	if o.Rule == "" {
		p.Warning = killSwitchCaveat
	}
	p.record = auditRecord{rule: o.Rule, digest: o.Digest, change: o.Change, until: o.Until}
	p.run = func() (result, error) {
		earlier := a.node.Overrides()
		created, err := a.node.Override(ctx, cluster.Override{
			Rule: o.Rule, Key: s.key, AllKeys: form.Get(allField) == allKeys, AllRules: form.Get(allField) == allRules,
			Change: o.Change, Block: o.Block, Until: o.Until, By: o.By, Note: o.Note,
		})
		if err != nil {
			return result{}, err
		}
		after := a.rulesInForce(s)
		done := a.successResult(fmt.Sprintf("%s: %s until %s", cmp.Or(o.Rule, "Kill switch"), formatOverride(o), formatDate(o.Until)), created.Replicas)
		done.ID, done.Effects = created.ID, s.describeEffects(changeOf(o), before, after)
		for _, replaced := range a.overridesEndedSince(earlier) {
			done.Effects = append(done.Effects, "This has ended: "+overrideSummary(replaced)+".")
		}
		if o.Rule == "" {
			done.Done += " " + killSwitchCaveat
		}
		if reason := cmp.Or(whyIneffective(o, after), keyWarning); reason != "" {
			done = done.withCaveat(reason)
		}
		return done, nil
	}
	return p, nil
}

// endOverride ends an override early.
func (a *admin) endOverride(ctx context.Context, form url.Values, operator string) (proposal, error) {
	all := a.node.Overrides()
	i := slices.IndexFunc(all, func(o cluster.OverrideInfo) bool { return o.ID == form.Get("id") })
	if i < 0 {
		return proposal{}, notFoundError(fmt.Sprintf("no override has the id %q", form.Get("id")))
	}
	o := all[i]
	s := scope{rules: a.rulesNamed(o.Rule)}
	return proposal{
		Question: fmt.Sprintf("End this override of %s now?", cmp.Or(o.Rule, "all rules")),
		Effects:  []string{overrideSummary(o) + "."},
		record:   auditRecord{rule: o.Rule, digest: o.Digest, change: o.Change, endedNote: o.Note},
		run: func() (result, error) {
			before := a.rulesInForce(s)
			ended, err := a.node.EndOverride(ctx, o.ID, operator)
			if err != nil {
				return result{}, err
			}
			done := a.successResult("The override has ended", ended.Replicas)
			done.ID, done.Effects = o.ID, s.describeEffects(bucket.Change{}, before, a.rulesInForce(s))
			return done, nil
		},
	}, nil
}

// overridesEndedSince returns the overrides that were in force in the earlier list and have ended
// since.
func (a *admin) overridesEndedSince(earlier []cluster.OverrideInfo) []cluster.OverrideInfo {
	wasInForce := map[string]bool{}
	for _, o := range earlier {
		wasInForce[o.ID] = o.Ended.IsZero()
	}
	return slices.DeleteFunc(a.node.Overrides(), func(o cluster.OverrideInfo) bool { return o.Ended.IsZero() || !wasInForce[o.ID] })
}

// parseLimitChange parses the new limits in a form. They come from the limit field, or from the
// page's count and burst fields.
func parseLimitChange(form url.Values) (change bucket.Change, err error) {
	if text := form.Get("limit"); text != "" {
		if change, err = bucket.ParseChange(text); err != nil {
			return change, fmt.Errorf("limit: %w", err)
		}
	}
	if change.HasMode {
		return change, errors.New("limit: must not include a mode; change the mode separately")
	}
	for _, name := range slices.Sorted(maps.Keys(form)) {
		text, isCount := strings.CutPrefix(name, countPrefix)
		if !isCount || form.Get(name)+form.Get(burstPrefix+text) == "" {
			continue
		}
		l, err := editedLimit(text, form.Get(name), form.Get(burstPrefix+text))
		if err != nil {
			return change, fmt.Errorf("%s: %w", text, err)
		}
		change.Limits = append(change.Limits, l)
	}
	if len(change.Limits) == 0 {
		return change, errors.New("limit: missing; enter a new number for at least one limit of the rule")
	}
	return change, nil
}

// editedLimit parses text as a single limit, and replaces its count and burst. An empty count or
// burst keeps the original value.
func editedLimit(text, count, burst string) (l bucket.Limit, err error) {
	change, err := bucket.ParseChange(text)
	if err != nil || len(change.Limits) != 1 {
		return l, errors.New("must be a single limit")
	}
	l = change.Limits[0]
	for field, value := range map[*int64]string{&l.Count: count, &l.Burst: burst} {
		if value == "" {
			continue
		}
		if *field, err = strconv.ParseInt(value, 10, 64); err != nil || *field < 0 {
			return l, fmt.Errorf("%q is not a whole number of at least 0", value)
		}
	}
	if l.Count == 0 { // a limit of 0 denies every request, so drop its burst
		l.Burst = 0
	}
	return l, nil
}

// parseUntil parses an override's end time: its last day in UTC, an RFC 3339 time, or a duration.
func parseUntil(text string, now time.Time) (until time.Time, err error) {
	if day, err := time.Parse(time.DateOnly, text); err == nil {
		until = day.Add(bucket.Day - time.Second)
	} else if d, err := time.ParseDuration(text); err == nil {
		until = now.Add(d)
	} else if until, err = time.Parse(time.RFC3339, text); err != nil {
		return until, fmt.Errorf("until: %q is not a valid end time; use a last day such as %s, a time in RFC 3339, or a duration such as 24h", text, now.UTC().Format(time.DateOnly))
	}
	if !until.After(now) || until.Sub(now) > cluster.MaxOverride {
		return until, fmt.Errorf("until: %s must be in the future, and at most 90 days away; a permanent change must be made in code or in the rules file", formatDate(until))
	}
	return until, nil
}
