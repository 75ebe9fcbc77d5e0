package wording

import (
	"cmp"
	"fmt"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin/internal/format"
	"github.com/shoal-dev/shoal/contrib/admin/internal/judge"
)

// KillSwitchCaveat tells the operator which rules the kill switch doesn't affect.
const KillSwitchCaveat = "It doesn't affect the service's calls to providers, jobs that wait for their turn, concurrency limits, " +
	"or rules with policy deny, such as logins; switch those under Rules. But calls that the service checks like a client's request are no longer paced."

// ShadowCaveat tells the operator what mode shadow counts.
const ShadowCaveat = "Counting stops at each limit: requests beyond it are let in, but not counted."

// Override describes what an override sets, such as "one key has 20 per minute".
func Override(o cluster.OverrideInfo) string {
	change := cmp.Or(format.Change(judge.ChangeOf(o)), o.Change)
	switch {
	case o.Block && change != "":
		return "one key is blocked, and has " + change
	case o.Block:
		return "one key is blocked"
	case o.Digest != "":
		return "one key has " + change
	}
	return "all keys have " + change
}

// Summary describes an override with its end time, author and note, without a final period.
func Summary(o cluster.OverrideInfo) string {
	text := fmt.Sprintf("%s until %s, by %s", Override(o), format.Date(o.Until), o.By)
	if o.Note != "" {
		text += " (“" + o.Note + "”)"
	}
	return text
}

// OverrideWarning explains why an active override has no effect on some or all of the given rules.
// It returns "" if there is nothing to warn about.
func OverrideWarning(o cluster.OverrideInfo, rules []*bucket.Rule) string {
	if !o.Ended.IsZero() || o.Rule == "" {
		return ""
	}
	if len(rules) == 0 {
		return "This page knows no rule with that name. Unless the service has one, the override has no effect at this replica."
	}
	change, err := bucket.ParseChange(o.Change)
	if err != nil && o.Change != "" {
		return "No effect at this replica, whose version can't read the change."
	}
	unfit, _ := judge.IncompatibleRules(rules, change)
	if len(unfit) == 0 {
		return ""
	}
	effect := "No effect"
	if o.Block {
		effect = "Only the block applies"
	}
	return effect + " at this replica under " + format.List(unfit) + ", whose limits it doesn't fit."
}
