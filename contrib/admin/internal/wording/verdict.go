// Package wording tells an operator what package judge has found, and what an action does. It asks no node.
package wording

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin/internal/find"
	"github.com/shoal-dev/shoal/contrib/admin/internal/format"
	"github.com/shoal-dev/shoal/contrib/admin/internal/judge"
	"github.com/shoal-dev/shoal/internal/bounded"
)

// Card says whether a request passes, as far as that holds for all plans of the card.
func Card(c judge.Card) string {
	first, condition := Verdict(c.First()), "."
	if c.IsConditional() {
		condition = " if the customer has its usual limits."
	}
	isSame := !slices.ContainsFunc(c.Findings, func(f judge.Finding) bool { return Verdict(f) != first })
	switch {
	case !c.HasPlans():
		return first
	case c.Standing == judge.Allowed, c.Standing == judge.AllowedIfUsual:
		return "Allowed on every plan" + condition
	case isSame:
		return first
	case c.Standing == judge.Unused:
		return "No usage. Allowed on every plan" + condition
	case c.Standing == judge.Denied:
		return "Denied on every plan."
	case c.Standing == judge.DeniedIfUsual:
		return "Denied on every plan" + condition
	case c.Usage().Waiting > 0:
		return "Waiting: " + format.Plural(c.Usage().Waiting, "caller") + ". For how long depends on the plan."
	}
	return "It depends on the plan."
}

// Verdict says whether a request passes under one plan, and why.
func Verdict(f judge.Finding) string {
	if f.Err != nil {
		return "Unknown: " + Error(f.Err)
	}
	var texts format.Sentences
	texts.AddIf(len(f.Entered.Limits) > 0, "Only a check of the limit that you entered.")
	texts = append(texts, decision(f))
	texts.AddIf(f.IsStillPaced, "But callers that wait for a turn are still paced, despite the kill switch.")
	if f.Usage.Waiting > 0 {
		texts = append(texts, queue(f))
	}
	return texts.String()
}

func decision(f judge.Finding) string {
	d, first := f.Decision, f.Usage.Limits[0]
	switch {
	case f.InForce.Mode() == bucket.Off:
		return "Allowed, because the rule is off."
	case f.IsConditional:
		return conditionalDecision(f)
	case d.WouldDeny:
		return "Allowed only because the rule is in shadow mode: " + explainDenial(f)
	case f.IsBehindQueue() && IsConcurrent(d.Limit):
		return "Paced: " + Slots(first, true)
	case f.IsBehindQueue():
		return "Paced, so a request that doesn't wait is denied."
	case d.Reason == bucket.ByLimit && IsConcurrent(d.Limit):
		return "Denied: " + Slots(first, true)
	case !d.Allowed:
		return "Denied: " + explainDenial(f)
	case f.Usage.Shared:
		return "Allowed for now, but the memory is full, so the key shares a bucket with others."
	case !find.Exists(f.Usage):
		return "No usage: nothing counts against this key."
	case IsConcurrent(first.Limit):
		return "Allowed: " + Slots(first, true)
	}
	return fmt.Sprintf("Allowed for a cost of %d.", f.Tokens)
}

// conditionalDecision states the usage, which is a fact, and the limits under which the decision holds.
func conditionalDecision(f judge.Finding) string {
	used, condition := conditionOf(f)
	switch {
	case f.Decision.WouldDeny:
		return used + " Allowed, because the rule is in shadow mode. Otherwise denied " + condition
	case f.InForce.Mode() == bucket.Shadow:
		return used + " Allowed, because the rule is in shadow mode."
	case f.IsBehindQueue():
		return used + " Paced " + condition
	case !f.Decision.Allowed:
		return used + " Denied " + condition
	}
	return used + " Allowed " + condition
}

// conditionOf describes the limits on which a conditional decision rests, and their usage.
func conditionOf(f judge.Finding) (used, condition string) {
	var counts []string
	var limits []bucket.Limit
	for i, u := range f.Usage.Limits {
		if f.MayDiffer[i] && (f.Decision.Reason != bucket.ByLimit || u.Limit == f.Decision.Limit) {
			counts, limits = append(counts, format.Number(u.Used)), append(limits, u.Limit)
		}
	}
	condition = "if the customer has the usual " + format.Limits(limits) + "."
	if f.Origin == find.LastSeen {
		condition = "if the customer still has " + format.Limits(limits) + "."
	}
	switch first := f.Usage.Limits[0]; {
	case !find.HasUsedTokens(f.Usage):
		return "No usage.", condition
	case IsConcurrent(first.Limit):
		return Slots(first, false), condition
	}
	return strings.Join(counts, " and ") + " used.", condition
}

// queue says what becomes of callers that wait for a turn or a slot.
func queue(f judge.Finding) string {
	callers, wait := format.Plural(f.Usage.Waiting, "caller"), format.Duration(f.Usage.WaitingTime)
	switch {
	case IsConcurrent(f.Usage.Limits[0].Limit):
		return "Waiting for a slot: " + callers + ", the first for " + wait + " so far."
	case slices.Contains(f.MayDiffer, true):
		return "Waiting for a turn: " + callers + ". For how long depends on the customer's limit."
	case f.Usage.WaitingTime == 0: // as after a raise, until they ask again
		return "The limit has room for the " + callers + " in line, who will go within seconds."
	}
	return "Waiting for a turn: " + callers + ". A new one would wait about " + wait + "."
}

// Denial completes the sentence "The key is" for a card under whose first plan it is denied.
func Denial(c judge.Card) string {
	f := c.First()
	switch {
	case f.Standing == judge.DeniedIfUsual:
		_, condition := conditionOf(f)
		return "denied under " + f.Rule.FullName() + " " + condition
	case c.Standing != judge.Denied:
		return "denied if the customer has " + f.Rule.FullName() + ": " + explainDenial(f)
	}
	return "denied under " + f.Rule.FullName() + ": " + explainDenial(f)
}

// explainDenial says what has denied a key, and for how long.
func explainDenial(f judge.Finding) string {
	d := f.Decision
	wait := " The next request can pass in " + format.Duration(d.RetryAfter) + "."
	switch {
	case d.RetryAfter == bucket.Never:
		wait = " Such a request can never pass."
	case endsWithOverride(d, f.Overrides): // the key may exceed the later limit too
		wait = " An override ends in " + format.Duration(d.RetryAfter) + ". Afterwards the rule decides without it."
	}
	switch d.Reason {
	case bucket.ByBlock:
		return "the key is blocked for " + format.Duration(d.RetryAfter) + ". Afterwards its limits decide."
	case bucket.ByPenalty:
		return fmt.Sprintf("the key was denied too often, and the penalty of %s applies.", format.Limit(d.Limit)) + wait
	case bucket.BySharedBucket:
		return "the memory is full, so the key shares a bucket that others have used up, or its log can't grow. Raise MaxMemory."
	case bucket.ByPolicy:
		return "no replica that knows the key answers, so the failure policy decides."
	}
	if IsConcurrent(d.Limit) {
		return "all its slots are in use."
	}
	if f.Rule.IsLowPriority() {
		return fmt.Sprintf("the limit of %s has no tokens left for requests of low priority.", format.Limit(d.Limit)) + wait
	}
	return fmt.Sprintf("the limit of %s is used up.", format.Limit(d.Limit)) + wait
}

// endsWithOverride reports whether a denial lasts until one of the overrides ends.
func endsWithOverride(d bucket.Decision, overrides []cluster.OverrideInfo) bool {
	return slices.ContainsFunc(overrides, func(o cluster.OverrideInfo) bool { return (time.Until(o.Until) - d.RetryAfter).Abs() < time.Second })
}

// Slots describes the usage of a concurrency limit, and names the limit only if it is known.
func Slots(u bucket.LimitUsage, isLimitKnown bool) string {
	text := "The key holds " + format.Plural(u.Used, "slot") + "."
	if isLimitKnown {
		text = fmt.Sprintf("%s of %s slots are in use.", format.Number(u.Used), format.Number(u.Limit.Count))
	}
	if u.ResetAfter > 0 {
		text += " The next lease lapses in " + format.Duration(u.ResetAfter) + ", unless it is renewed."
	}
	return text
}

// IsConcurrent reports whether a limit has slots instead of tokens.
func IsConcurrent(l bucket.Limit) bool { return l.Algorithm == bucket.Concurrent }

// Error describes an error for an operator.
func Error(err error) string {
	if errors.Is(err, bucket.ErrNoOwner) {
		return "the replica that counts this key doesn't answer; that usually ends within 30 s"
	}
	return bounded.Text(err.Error())
}
