package admin

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/backchannel"
)

// override is a cluster.OverrideInfo as shown on the page and in JSON.
type override struct {
	cluster.OverrideInfo
	// Warning says where and why an override in force has no effect at this replica.
	Warning string `json:",omitempty"`
}

// overrides returns the overrides that are in force or ended in the last week, newest first.
func (a *admin) overrides(known []*bucket.Rule) []override {
	all, byName := []override{}, groupByName(known)
	// Many keys may have the same override under a rule with many plans, so each kind is checked once.
	warnings := map[cluster.OverrideInfo]string{}
	for _, o := range slices.Backward(a.node.Overrides()) {
		kind := cluster.OverrideInfo{Rule: o.Rule, Change: o.Change, Block: o.Block, Ended: o.Ended}
		warning, isChecked := warnings[kind]
		if !isChecked {
			warning = overrideWarning(o, byName[o.Rule])
			warnings[kind] = warning
		}
		if warning != "" && o.Digest != "" {
			warning += " The customer may have another rule; look them up."
		}
		all = append(all, override{o, warning})
	}
	return all
}

// overrideWarning explains why an active override has no effect on some or all of the given rules.
// It returns "" if there is nothing to warn about.
func overrideWarning(o cluster.OverrideInfo, rules []*bucket.Rule) string {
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
	unfit, _ := incompatibleRules(rules, change)
	if len(unfit) == 0 {
		return ""
	}
	effect := "No effect"
	if o.Block {
		effect = "Only the block applies"
	}
	return effect + " at this replica under " + abbreviateList(unfit) + ", whose limits it doesn't fit."
}

// incompatibleRules returns the names of the rules to which a change can't be applied, and the
// reasons for the first few.
func incompatibleRules(rules []*bucket.Rule, change bucket.Change) (names []string, reasons error) {
	if len(change.Limits) == 0 {
		return nil, nil // a mode or a block fits every rule
	}
	var errs []error
	for _, rule := range rules {
		if _, err := rule.Apply(change); err != nil {
			names, errs = append(names, rule.FullName()), append(errs, err)
		}
	}
	return names, errors.Join(errs[:min(len(errs), maxNamesInText)]...)
}

// digest returns the hash that identifies b's key in overrides and in the log.
func (a *admin) digest(b Bucket) string { return a.node.Locate(b.Rule, b.Key).Digest }

// overrideIndex holds the overrides in force by their rule and digest, oldest first.
type overrideIndex map[overrideScope][]cluster.OverrideInfo

type overrideScope struct{ rule, digest string }

func (a *admin) overridesInForce() overrideIndex {
	index := overrideIndex{}
	for _, o := range a.node.Overrides() {
		if s := (overrideScope{o.Rule, o.Digest}); o.Ended.IsZero() {
			index[s] = append(index[s], o)
		}
	}
	return index
}

// of returns the overrides for a key under a rule, the weakest first, as cluster.Override ranks them.
// The digest is "" for a key without overrides of its own.
func (index overrideIndex) of(rule *bucket.Rule, digest string) (found []cluster.OverrideInfo) {
	for _, digest := range slices.Compact([]string{"", digest}) {
		for _, name := range namesOf(rule) {
			found = append(found, index[overrideScope{name, digest}]...)
		}
	}
	if appliesTo("", rule) {
		found = append(found, index[overrideScope{}]...)
	}
	return found
}

// appliesTo reports whether an override for the given name applies to rule. The empty name is the
// kill switch.
func appliesTo(name string, rule *bucket.Rule) bool {
	if name == "" {
		return !backchannel.KillSwitchSpares(rule)
	}
	return matchesName(rule, name)
}

// killSwitchCaveat tells the operator which rules the kill switch doesn't affect.
const killSwitchCaveat = "It doesn't affect package outgoing, Node.Wait, Node.AdmitJob, the API's /wait, concurrency limits or rules with policy deny; switch those individually. Calls to a provider that you pace with Take or /take are no longer paced."

// newestOverride returns the newest override that matches, or nil.
func (a *admin) newestOverride(matches func(cluster.OverrideInfo) bool) *cluster.OverrideInfo {
	for _, o := range slices.Backward(a.node.Overrides()) {
		if matches(o) {
			return &o
		}
	}
	return nil
}

func (a *admin) overrideWithID(id string) *cluster.OverrideInfo {
	return a.newestOverride(func(o cluster.OverrideInfo) bool { return o.ID == id })
}

func isKillSwitchInForce(o cluster.OverrideInfo) bool { return o.Rule == "" && o.Ended.IsZero() }

// replaces reports whether creating o would end the earlier override. o must set only one of
// limits, mode and block.
func replaces(o, earlier cluster.OverrideInfo) bool {
	hasSameScope := o.Rule == earlier.Rule && o.Digest == earlier.Digest
	setsTheSame := o.Block == earlier.Block && slices.Equal(settingsOf(changeOf(o)), settingsOf(changeOf(earlier)))
	return earlier.Ended.IsZero() && hasSameScope && setsTheSame
}

// masks reports whether o temporarily hides an earlier override: both change the same setting for
// the same key, and o ends first.
func masks(o, earlier cluster.OverrideInfo) bool {
	hasSameScope := isSameOrPlanOf(o.Rule, earlier.Rule) && o.Digest == earlier.Digest
	outlasts := earlier.Ended.IsZero() && earlier.Until.After(o.Until)
	return hasSameScope && outlasts && shareSetting(o, earlier)
}

// overlaps reports whether two overrides block the same key, or change the same setting for the same
// keys, under at least one plan.
func overlaps(a, b cluster.OverrideInfo) bool {
	sharePlan := isSameOrPlanOf(a.Rule, b.Rule) || isSameOrPlanOf(b.Rule, a.Rule)
	return sharePlan && a.Digest == b.Digest && (a.Block && b.Block || shareSetting(a, b))
}

// exemptsKey reports whether o is in force for a single key, and sets what general sets for all keys.
func exemptsKey(o, general cluster.OverrideInfo) bool {
	if general.Digest != "" || o.Digest == "" {
		return false
	}
	general.Digest = o.Digest
	return o.Ended.IsZero() && overlaps(o, general)
}

// shareSetting reports whether two overrides both change the mode, or the same limit.
func shareSetting(a, b cluster.OverrideInfo) bool {
	ofB := settingsOf(changeOf(b))
	return slices.ContainsFunc(settingsOf(changeOf(a)), func(setting string) bool { return slices.Contains(ofB, setting) })
}

// isSameOrPlanOf reports whether rule equals other, or is one of other's plans.
func isSameOrPlanOf(rule, other string) bool {
	return rule == other || strings.HasPrefix(rule, other+"@")
}

// settingsOf returns sorted identifiers for the settings that c changes, ignoring the new values.
func settingsOf(c bucket.Change) (subjects []string) {
	for _, l := range c.Limits {
		l.Count, l.Burst = 1, 0
		subjects = append(subjects, bucket.Change{Limits: []bucket.Limit{l}}.String())
	}
	if c.HasMode {
		subjects = append(subjects, "mode")
	}
	slices.Sort(subjects)
	return subjects
}

// changeOf parses an override's change. The result is empty for an override that only blocks.
func changeOf(o cluster.OverrideInfo) bucket.Change {
	change, _ := bucket.ParseChange(o.Change)
	return change
}

// formatOverride describes what an override sets, such as "one key has 20 per minute".
func formatOverride(o cluster.OverrideInfo) string {
	change := cmp.Or(formatChange(changeOf(o)), o.Change)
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

// overrideSummary describes an override with its end time, author and note, without a final period.
func overrideSummary(o cluster.OverrideInfo) string {
	text := fmt.Sprintf("%s until %s, by %s", formatOverride(o), formatDate(o.Until), o.By)
	if o.Note != "" {
		text += " (“" + o.Note + "”)"
	}
	return text
}
