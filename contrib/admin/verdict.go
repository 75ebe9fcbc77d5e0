package admin

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/exception"
)

// verdict explains the decision that a request for the given number of tokens would get.
func verdict(d bucket.Decision, tokens int64, usage bucket.Usage, mode bucket.Mode, overrides []cluster.OverrideInfo) (findingStatus, string) {
	switch {
	case mode == bucket.Off:
		return allowed, "Allowed, because the rule is off."
	case d.WouldDeny:
		return unclear, "Allowed only because the rule is in shadow mode: " + explainDenial(d, overrides)
	case d.Reason == bucket.ByLimit && isConcurrent(d.Limit):
		return denied, "Denied: " + describeSlots(usage.Limits[0], true)
	case !d.Allowed:
		return denied, "Denied: " + explainDenial(d, overrides)
	case usage.Shared:
		return unclear, "Allowed for now, but the memory is full, so the key shares a bucket with others."
	case !isUsedOrBlocked(usage):
		return unused, "No usage: nothing counts against this key."
	case isConcurrent(usage.Limits[0].Limit):
		return allowed, "Allowed: " + describeSlots(usage.Limits[0], true)
	}
	return allowed, fmt.Sprintf("Allowed for a cost of %d.", tokens)
}

// describeLastCount takes the place of the verdict for a key whose next request may bring other limits.
// It states only what has happened.
func describeLastCount(t target, usual *bucket.Rule, usage bucket.Usage, mode bucket.Mode) (findingStatus, string) {
	status, text := describeCounts(usage)
	hasSlots := isConcurrent(usage.Limits[0].Limit)
	if hasSlots || !slices.Equal(usual.Limits(), t.Rule.Limits()) {
		text += " The rule's usual limit is " + formatLimits(usual.Limits()) + "."
	}
	if t.lastLimits != nil && !slices.Equal(t.lastLimits, t.Rule.Limits()) {
		status, text = unclear, text+" The key's last request at this replica brought "+formatLimits(t.lastLimits)+"."
	}
	if mode == bucket.Shadow {
		return status, "Allowed, because the rule is in shadow mode. " + text
	}
	return status, text + " The key's next request may bring another limit."
}

// describeCounts says what a key has used, and under which limits if its owner knows them.
func describeCounts(usage bucket.Usage) (findingStatus, string) {
	var counts []string
	status := hadTokens
	for _, u := range usage.Limits {
		switch {
		case u.Used == 0:
			continue
		case isConcurrent(u.Limit):
			return unclear, describeSlots(u, false)
		case u.CountedUnder == bucket.Limit{}:
			return unclear, "Unknown. The key has used " + formatNumber(u.Used) + ", but it may have a limit of its own, and its owner can't tell which."
		case u.Used >= u.CountedUnder.Capacity():
			status = unclear
		}
		counts = append(counts, formatNumber(u.Used)+" of the "+formatLimit(u.CountedUnder))
	}
	if len(counts) == 0 {
		return unused, "No usage."
	}
	return status, "The key has used " + strings.Join(counts, " and ") + " under which it was last counted."
}

// describeSlots describes the usage of a concurrency limit, and names the limit only if it is known.
func describeSlots(u bucket.LimitUsage, isLimitKnown bool) string {
	text := "The key holds " + pluralize(u.Used, "slot") + "."
	if isLimitKnown {
		text = fmt.Sprintf("%s of %s slots are in use.", formatNumber(u.Used), formatNumber(u.Limit.Count))
	}
	if u.ResetAfter > 0 {
		text += " The next lease lapses in " + formatDuration(u.ResetAfter) + ", unless it is renewed."
	}
	return text
}

func isConcurrent(l bucket.Limit) bool { return l.Algorithm == bucket.Concurrent }

// explainDenial says what has denied a key with the given overrides, and for how long.
func explainDenial(d bucket.Decision, overrides []cluster.OverrideInfo) string {
	wait := " The next request can pass in " + formatDuration(d.RetryAfter) + "."
	switch {
	case d.RetryAfter == bucket.Never:
		wait = " Such a request can never pass."
	case endsWithOverride(d, overrides): // the key may exceed the later limit too
		wait = " An override ends in " + formatDuration(d.RetryAfter) + ". Afterwards the rule decides without it."
	}
	switch d.Reason {
	case bucket.ByBlock:
		return "the key is blocked for " + formatDuration(d.RetryAfter) + ". Afterwards its limits decide."
	case bucket.ByPenalty:
		return fmt.Sprintf("the key was denied too often, and the penalty of %s applies.", formatLimit(d.Limit)) + wait
	case bucket.BySharedBucket:
		return "the memory is full, so the key shares a bucket that others have used up, or its log can't grow. Raise MaxMemory."
	case bucket.ByPolicy:
		return "no replica that knows the key answers, so the failure policy decides."
	}
	if isConcurrent(d.Limit) {
		return "all its slots are in use."
	}
	return fmt.Sprintf("the limit of %s is used up.", formatLimit(d.Limit)) + wait
}

// endsWithOverride reports whether a denial lasts until one of the overrides ends.
func endsWithOverride(d bucket.Decision, overrides []cluster.OverrideInfo) bool {
	return slices.ContainsFunc(overrides, func(o cluster.OverrideInfo) bool { return (time.Until(o.Until) - d.RetryAfter).Abs() < time.Second })
}

// ruleAfter returns the rule that will apply to a key after a wait, given its overrides, weakest first.
func ruleAfter(wait time.Duration, b Bucket, overrides []cluster.OverrideInfo) *bucket.Rule {
	var forAll, forKey []bucket.Change
	for _, o := range overrides {
		switch {
		case time.Until(o.Until) < wait+time.Second:
		case o.Digest == "":
			forAll = append(forAll, changeOf(o))
		default:
			forKey = append(forKey, changeOf(o))
		}
	}
	rule := b.Rule
	for _, change := range slices.Concat(forAll, exception.Find(b.Rule, b.Key).Changes(), forKey) {
		if changed, err := rule.Apply(change); err == nil {
			rule = changed
		}
	}
	return rule
}

// laterDenial returns a sentence about a quota of rule that is used up, and outlasts the wait. If
// there is none, it returns "". Only a fixed window refills at a time that no count changes.
func laterDenial(rule *bucket.Rule, usage bucket.Usage, wait time.Duration) string {
	for i, l := range rule.Limits() {
		u := usage.Limits[i]
		if u.Used < l.Capacity() || u.ResetAfter <= wait {
			continue
		}
		text := " The key has also used up its usual limit of " + formatLimit(l)
		if l == u.Limit || l.Algorithm == bucket.FixedWindow {
			text += ", which is full again in " + formatDuration(u.ResetAfter)
		}
		return text + "."
	}
	return ""
}
