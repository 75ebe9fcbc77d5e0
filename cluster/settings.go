package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/cluster/internal/settings"
	"github.com/shoal-dev/shoal/internal/opaque"
	"github.com/shoal-dev/shoal/internal/pb"
)

// Setting is a change of a rule, or of all rules, that holds on all replicas.
type Setting struct {
	Rule string // the name of the rule, or "" for all rules
	// Replaces is the text of the rule in the program. If a release changes the text, the setting has no
	// effect any more. Replaces is empty for all rules.
	Replaces string
	Text     string    // what changes, as for bucket.Rule.Replace
	By       string    // who made the change
	At       time.Time // by the clock of the replica that was asked
}

// SetMode changes the mode of a rule on all replicas, and on replicas that join later. A nil rule stands
// for all rules: SetMode(nil, bucket.Off, "alice") switches every limit off, and with bucket.Enforce each
// rule has its own mode again. by says who makes the change, for the log and for Settings.
//
// The change holds here at once, and on all reachable replicas within a second. The change ends when a
// release changes the text of the rule, or by SetRule with an empty text.
func (n *Node) SetMode(rule *bucket.Rule, mode bucket.Mode, by string) error {
	word, err := mode.MarshalText()
	text := "mode " + string(word)
	switch {
	case err != nil:
		return err
	case rule != nil && isEmpty(rule):
		return ErrNilRule
	case rule != nil:
		return n.set(modeKey(rule.Name(), programText(rule)), rule, text, by)
	case mode == bucket.Enforce:
		return n.set(allRules, nil, "", by)
	default:
		return n.set(allRules, nil, text, by)
	}
}

// allRules is the key of the setting for all rules. The keys for a rule have a space.
const allRules = "all"

// ruleKey and modeKey return the keys of the two settings of a rule. They contain the program's text,
// because the plans of a service are rules with one name.
func ruleKey(name, replaces string) string { return fmt.Sprintf("rule %q: %s", name, replaces) }
func modeKey(name, replaces string) string { return "mode of " + ruleKey(name, replaces) }

// SetRule changes a rule on all replicas, as SetMode does with the mode. The text is that of
// bucket.Rule.Replace, such as "20/minute": the penalties and the failure policy of the program stay
// unless the text has others. The change replaces an earlier SetRule. Keys keep their usage; see
// bucket.Rule.
//
// Of several rules with one name, such as plans, only those with the same text as rule change. An empty
// text restores the limits and modes of the program for all rules with the name.
func (n *Node) SetRule(rule *bucket.Rule, text, by string) error {
	if isEmpty(rule) {
		return ErrNilRule
	}
	if text == "" {
		return n.restoreRule(rule, by)
	}
	return n.set(ruleKey(rule.Name(), programText(rule)), rule, text, by)
}

// restoreRule removes all settings for the name of a rule, also those for the texts of former releases.
func (n *Node) restoreRule(rule *bucket.Rule, by string) error {
	name, texts := rule.Name(), []string{programText(rule)}
	for _, s := range n.Settings() {
		if s.Rule == name && !slices.Contains(texts, s.Replaces) {
			texts = append(texts, s.Replaces)
		}
	}
	for _, text := range texts {
		for _, key := range []string{modeKey(name, text), ruleKey(name, text)} {
			if err := n.set(key, nil, "", by); err != nil {
				return err
			}
		}
	}
	return nil
}

// set changes a setting. A nil rule stands for all rules, and an empty text removes the setting.
func (n *Node) set(key string, rule *bucket.Rule, text, by string) error {
	if n.life.phase().hasStopped() {
		return ErrClosed
	}
	s := Setting{Text: text, By: by, At: n.clock.Wall().UTC().Truncate(time.Second)}
	if rule != nil && text != "" {
		s.Rule, s.Replaces = rule.Name(), programText(rule)
		replacement, err := rule.Replace(text)
		if err != nil {
			return err
		}
		if isConcurrent(rule) != isConcurrent(replacement) {
			return fmt.Errorf("cluster: rule %q: %q can't replace %s, because a limit on running requests needs other calls than a rate", s.Rule, text, s.Replaces)
		}
	}
	if text == "" {
		n.config.Log.Info("removing a setting of the cluster", "setting", key, "by", by)
		return n.settings.Set(key, nil)
	}
	return n.settings.Set(key, s.encode())
}

func isConcurrent(rule *bucket.Rule) bool {
	_, ok := rule.Concurrent()
	return ok
}

// programText returns the text by which a setting knows its rule. It lacks the priority, so that a setting
// holds for requests of every priority, and the mode, so that a setting outlasts a change of the mode.
func programText(rule *bucket.Rule) string {
	return strings.TrimSuffix(rule.LowPriority(0).Text(), "; mode "+rule.Mode().String())
}

// Settings returns the settings of the cluster, the oldest first.
func (n *Node) Settings() []Setting {
	if r := n.replacements.Load(); r != nil {
		return slices.Clone(r.settings)
	}
	return nil
}

// InForce returns the rule that decides in place of the given rule: the same rule, unless the cluster has
// a Setting for the rule.
func (n *Node) InForce(rule *bucket.Rule) *bucket.Rule {
	if r := n.replacements.Load(); r != nil {
		return r.inForce(rule)
	}
	return rule
}

// replacements are the settings of the cluster, if it has any. Each change makes a new value.
type replacements struct{ settings []Setting }

func (r *replacements) inForce(rule *bucket.Rule) *bucket.Rule {
	if isEmpty(rule) {
		return rule
	}
	return opaque.Remember(opaque.Rule(rule).Memo, r, func() *bucket.Rule {
		result := rule
		for _, text := range r.textsFor(rule) {
			if next, err := result.Replace(text); err == nil { // a later version may have a text that this version can't read
				result = next
			}
		}
		return result
	})
}

// textsFor returns the changes of a rule, the oldest first. The mode of all rules comes last.
func (r *replacements) textsFor(rule *bucket.Rule) (texts []string) {
	var forAll []string
	for _, s := range r.settings {
		switch {
		case s.Rule == "":
			forAll = append(forAll, s.Text)
		case s.Rule == rule.Name() && s.Replaces == programText(rule):
			texts = append(texts, s.Text)
		}
	}
	return append(texts, forAll...)
}

// settingsChanged receives the settings after each change, the oldest first.
func (n *Node) settingsChanged(values []settings.Value) {
	r := new(replacements)
	for _, v := range values {
		if isListedBlock(v) {
			continue
		}
		s, err := decodeSetting(v.Value)
		if err != nil {
			n.config.Log.Warn("a setting of the cluster can't be read", "setting", v.Key, "error", err)
			continue
		}
		r.settings = append(r.settings, s)
	}
	if !slices.Equal(r.settings, n.Settings()) { // a listed block is no setting
		n.config.Log.Info("the settings of the cluster have changed", "settings", r.settings)
	}
	if len(r.settings) == 0 {
		r = nil
	}
	n.replacements.Store(r)
	if n.snapshots != nil {
		n.snapshots.Wake()
	}
}

func (s Setting) encode() []byte {
	return pb.Append(nil, &pb.Setting{Rule: []byte(s.Rule), Replaces: []byte(s.Replaces), Text: []byte(s.Text), By: []byte(s.By), At: s.At.Unix()})
}

func decodeSetting(b []byte) (Setting, error) {
	var w pb.Setting
	err := proto.Unmarshal(b, &w)
	return Setting{Rule: string(w.Rule), Replaces: string(w.Replaces), Text: string(w.Text), By: string(w.By), At: time.Unix(w.At, 0).UTC()}, err
}

// settingsKind is the kind of the calls about settings.
const settingsKind = uint8(pb.CallKind_CALL_SETTINGS)

func (n *Node) newSettings(self replica.Incarnation) *settings.Table {
	return settings.New(settings.Config{
		Self:    self,
		Members: n.otherMembers,
		Call: func(ctx context.Context, to replica.Incarnation, payload []byte) ([]byte, error) {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			return n.call(ctx, to, settingsKind, payload)
		},
		Changed: n.settingsChanged,
		Wall:    n.clock.Wall,
		Urgent:  allRules,
	})
}

// otherMembers returns the members without this replica.
func (n *Node) otherMembers() (others []replica.Incarnation) {
	for _, m := range n.members.Roster().Members {
		if m.Peer != nil {
			others = append(others, m.ID)
		}
	}
	return others
}

// WaitSettings waits until all members have confirmed the settings of this replica, or until ctx ends. It
// returns the number of replicas that have them, with this one. Call it after SetMode or SetRule, with a deadline.
func (n *Node) WaitSettings(ctx context.Context) (replicas int) {
	for {
		others := n.otherMembers()
		confirmed := n.settings.Confirmed(others)
		if confirmed == len(others) || n.life.phase().hasStopped() {
			return confirmed + 1
		}
		if !idle.WaitAtMost(ctx, n.ctx.Done(), 10*time.Millisecond) {
			return confirmed + 1
		}
	}
}
