package admin

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/killswitch"
)

// override is a cluster.OverrideInfo in responses.
type override struct {
	cluster.OverrideInfo
	// Warning says where and why an override in force has no effect at this replica.
	Warning string `json:",omitempty"`
}

// overrides returns the overrides in force and those of the last week, the latest first.
func (a *admin) overrides() []override {
	all, known := []override{}, a.allRules()
	for _, o := range slices.Backward(a.node.Overrides()) {
		warning := overrideWarning(o, under(known, o.Rule))
		if warning != "" && o.Digest != "" {
			warning += " The customer may have another rule; look them up."
		}
		all = append(all, override{o, warning})
	}
	return all
}

// overrideWarning says which of its rules an override in force doesn't fit, or is "".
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
	return "No effect at this replica under " + strings.Join(unfit, ", ") + ", whose limits it doesn't fit."
}

// incompatibleRules returns the names of the rules that a change doesn't fit, and the reasons.
func incompatibleRules(rules []*bucket.Rule, change bucket.Change) (names []string, reasons error) {
	for _, rule := range rules {
		if _, err := rule.Apply(change); err != nil {
			names, reasons = append(names, rule.FullName()), errors.Join(reasons, err)
		}
	}
	return names, reasons
}

// digest returns what stands for a key in overrides and in the log.
func (a *admin) digest(b Bucket) string { return a.node.Locate(b.Rule, b.Key).Digest }

// overridesOf returns the overrides in force for a key under a rule, the weakest first.
func (a *admin) overridesOf(rule *bucket.Rule, digest string) []cluster.OverrideInfo {
	return applying(a.node.Overrides(), rule, digest)
}

func applying(all []cluster.OverrideInfo, rule *bucket.Rule, digest string) (found []cluster.OverrideInfo) {
	for _, o := range all {
		isForKey := o.Digest == "" || o.Digest == digest
		if o.Ended.IsZero() && isForKey && reaches(o.Rule, rule) {
			found = append(found, o)
		}
	}
	slices.SortStableFunc(found, func(a, b cluster.OverrideInfo) int { return strength(a) - strength(b) })
	return found
}

// reaches reports whether an override for a name applies to a rule. "" is the kill switch.
func reaches(name string, rule *bucket.Rule) bool {
	if name == "" {
		return !killswitch.Spares(rule)
	}
	return isUnder(rule, name)
}

// sparedText says what the kill switch leaves alone.
const sparedText = "It doesn't affect outgoing calls, concurrency limits or rules with policy deny. Switch those rules individually."

// killSwitch returns the kill switch that is in force, or nil.
func (a *admin) killSwitch() *cluster.OverrideInfo {
	for _, o := range slices.Backward(a.node.Overrides()) {
		if o.Rule == "" && o.Ended.IsZero() {
			return &o
		}
	}
	return nil
}

// strength orders overrides as cluster.Override describes: name, plan, key, key under its plan, all
// rules.
func strength(o cluster.OverrideInfo) (rank int) {
	if o.Rule == "" {
		return 4
	}
	if o.Digest != "" {
		rank += 2
	}
	if strings.Contains(o.Rule, "@") {
		rank++
	}
	return rank
}

// replaces reports whether Node.Override would end an earlier override. o sets only limits, a mode,
// or a block.
func replaces(o, earlier cluster.OverrideInfo) bool {
	hasSameScope := o.Rule == earlier.Rule && o.Digest == earlier.Digest
	setsTheSame := o.Block == earlier.Block && slices.Equal(subjectsOf(changeOf(o)), subjectsOf(changeOf(earlier)))
	return earlier.Ended.IsZero() && hasSameScope && setsTheSame
}

// hides reports whether o sets a part of what an earlier override for the same key sets, and ends
// before it.
func hides(o, earlier cluster.OverrideInfo) bool {
	isSetByEarlier := func(subject string) bool { return slices.Contains(subjectsOf(changeOf(earlier)), subject) }
	hasSameScope := isPartOf(o.Rule, earlier.Rule) && o.Digest == earlier.Digest
	outlasts := earlier.Ended.IsZero() && earlier.Until.After(o.Until)
	return hasSameScope && outlasts && slices.ContainsFunc(subjectsOf(changeOf(o)), isSetByEarlier)
}

// isPartOf reports whether a rule or plan is the other, or a plan of it.
func isPartOf(rule, other string) bool {
	return rule == other || strings.HasPrefix(rule, other+"@")
}

// subjectsOf names what a change sets, without the values, sorted.
func subjectsOf(c bucket.Change) (subjects []string) {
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

// changeOf returns the change of an override. That of a block is empty.
func changeOf(o cluster.OverrideInfo) bucket.Change {
	change, _ := bucket.ParseChange(o.Change)
	return change
}

// whatText says what an override sets, such as "one key has 20 per minute".
func whatText(o cluster.OverrideInfo) string {
	change := cmp.Or(changeText(changeOf(o)), o.Change)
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

// summary describes an override in a sentence without its end.
func summary(o cluster.OverrideInfo) string {
	text := fmt.Sprintf("%s until %s, by %s", whatText(o), dateText(o.Until), o.By)
	if o.Note != "" {
		text += " (“" + o.Note + "”)"
	}
	return text
}
