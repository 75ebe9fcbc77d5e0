package judge

import (
	"errors"
	"slices"
	"strings"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin/internal/find"
	"github.com/shoal-dev/shoal/contrib/admin/internal/format"
	"github.com/shoal-dev/shoal/internal/backchannel"
)

// overrideIndex holds the overrides in force by their rule and digest, oldest first.
type overrideIndex map[overrideScope][]cluster.OverrideInfo

type overrideScope struct{ rule, digest string }

func overridesInForce(node *cluster.Node) overrideIndex {
	index := overrideIndex{}
	for _, o := range node.Overrides() {
		if s := (overrideScope{o.Rule, o.Digest}); o.Ended.IsZero() {
			index[s] = append(index[s], o)
		}
	}
	return index
}

// of returns the overrides for a key under a rule, in the order of precedence that cluster.Override
// describes, the weakest first. If digest is "", it returns only the overrides that apply to all keys.
func (index overrideIndex) of(rule *bucket.Rule, digest string) (found []cluster.OverrideInfo) {
	for _, digest := range slices.Compact([]string{"", digest}) {
		for _, name := range find.NamesOf(rule) {
			found = append(found, index[overrideScope{name, digest}]...)
		}
	}
	if AppliesTo("", rule) {
		found = append(found, index[overrideScope{}]...)
	}
	return found
}

// Predict returns what the rules inForce would become if override o were added. digest identifies the key for
// which they are in force, or is "" for all keys. Predict applies o and then the stronger overrides again,
// because those take precedence over o.
func Predict(node *cluster.Node, inForce []*bucket.Rule, digest string, o cluster.OverrideInfo) []*bucket.Rule {
	rules, index, where := slices.Clone(inForce), overridesInForce(node), overrideScope{o.Rule, o.Digest}
	index[where] = append(index[where], o)
	for i, rule := range rules {
		ranked := index.of(rule, digest)
		rank := slices.Index(ranked, o)
		if rank < 0 {
			continue
		}
		for _, next := range ranked[rank:] {
			if changed, err := rules[i].Apply(ChangeOf(next)); err == nil {
				rules[i] = changed
			}
		}
	}
	return rules
}

// AppliesTo reports whether an override for the given name applies to rule. The empty name is the
// kill switch.
func AppliesTo(name string, rule *bucket.Rule) bool {
	if name == "" {
		return !backchannel.KillSwitchSpares(rule)
	}
	return find.MatchesName(rule, name)
}

// IncompatibleRules returns the names of the rules to which a change can't be applied, and the
// reasons for the first few.
func IncompatibleRules(rules []*bucket.Rule, change bucket.Change) (names []string, reasons error) {
	if len(change.Limits) == 0 {
		return nil, nil // a mode or a block fits every rule
	}
	var errs []error
	for _, rule := range rules {
		if _, err := rule.Apply(change); err != nil {
			names, errs = append(names, rule.FullName()), append(errs, err)
		}
	}
	return names, errors.Join(errs[:min(len(errs), format.MaxNames)]...)
}

// Replaces reports whether creating o would end the earlier override. o must set only one of
// limits, mode and block.
func Replaces(o, earlier cluster.OverrideInfo) bool {
	hasSameScope := o.Rule == earlier.Rule && o.Digest == earlier.Digest
	setsTheSame := o.Block == earlier.Block && slices.Equal(settingsOf(ChangeOf(o)), settingsOf(ChangeOf(earlier)))
	return earlier.Ended.IsZero() && hasSameScope && setsTheSame
}

// Masks reports whether o temporarily hides an earlier override: both change the same setting for
// the same key, and o ends first.
func Masks(o, earlier cluster.OverrideInfo) bool {
	hasSameScope := isSameOrPlanOf(o.Rule, earlier.Rule) && o.Digest == earlier.Digest
	outlasts := earlier.Ended.IsZero() && earlier.Until.After(o.Until)
	return hasSameScope && outlasts && shareSetting(o, earlier)
}

// Overlaps reports whether two overrides block the same key, or change the same setting for the same
// keys, under at least one plan.
func Overlaps(a, b cluster.OverrideInfo) bool {
	sharePlan := isSameOrPlanOf(a.Rule, b.Rule) || isSameOrPlanOf(b.Rule, a.Rule)
	return sharePlan && a.Digest == b.Digest && (a.Block && b.Block || shareSetting(a, b))
}

// ExemptsKey reports whether o exempts one key from general, an override for all keys: o is in force for that
// key, and changes a setting that general changes too.
func ExemptsKey(o, general cluster.OverrideInfo) bool {
	if general.Digest != "" || o.Digest == "" {
		return false
	}
	general.Digest = o.Digest
	return o.Ended.IsZero() && Overlaps(o, general)
}

// shareSetting reports whether two overrides both change the mode, or the same limit.
func shareSetting(a, b cluster.OverrideInfo) bool {
	ofB := settingsOf(ChangeOf(b))
	return slices.ContainsFunc(settingsOf(ChangeOf(a)), func(setting string) bool { return slices.Contains(ofB, setting) })
}

// isSameOrPlanOf reports whether rule equals other, or is one of other's plans.
func isSameOrPlanOf(rule, other string) bool {
	return rule == other || strings.HasPrefix(rule, other+"@")
}

// settingsOf returns sorted identifiers for the settings that c changes, ignoring the new values.
func settingsOf(c bucket.Change) (subjects []string) {
	for _, l := range c.Limits {
		l.Count, l.Burst = 1, 0
		subjects = append(subjects, find.LimitText(l))
	}
	if c.HasMode {
		subjects = append(subjects, "mode")
	}
	slices.Sort(subjects)
	return subjects
}

// ChangeOf parses an override's change. The result is empty for an override that only blocks.
func ChangeOf(o cluster.OverrideInfo) bucket.Change {
	change, _ := bucket.ParseChange(o.Change)
	return change
}

// NewestOverride returns the newest override that matches, or nil.
func NewestOverride(node *cluster.Node, matches func(cluster.OverrideInfo) bool) *cluster.OverrideInfo {
	for _, o := range slices.Backward(node.Overrides()) {
		if matches(o) {
			return &o
		}
	}
	return nil
}

// OverrideWithID returns an override that is in force or has ended, or nil.
func OverrideWithID(node *cluster.Node, id string) *cluster.OverrideInfo {
	return NewestOverride(node, func(o cluster.OverrideInfo) bool { return o.ID == id })
}
