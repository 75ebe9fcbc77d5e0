package cluster

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/overrides"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/catalog"
	"github.com/shoal-dev/shoal/internal/pb"
	"github.com/shoal-dev/shoal/internal/store"
)

// MaxOverride is the longest time for which an Override can last.
const MaxOverride = 90 * bucket.Day

const (
	maxChangeBytes = 512
	maxNoteBytes   = 200 // maximum length of Override.Note and Override.By
	// overrideConfirmTimeout is how long to wait for the members to confirm a change. It is also the
	// timeout of each call that exchanges overrides.
	overrideConfirmTimeout = 2 * time.Second
)

// Errors returned by Override and EndOverride.
var (
	// ErrTooManyOverrides is returned when 1,000 overrides for single keys are in force, or 1,000
	// for whole rules.
	ErrTooManyOverrides = overrides.ErrFull
	// ErrUnknownOverride is returned when this replica knows no override with the ID.
	ErrUnknownOverride = overrides.ErrUnknown
)

// Override is an operator's change to a rule, on all replicas and for a limited time. Deploys don't
// end it. With Config.Snapshots it outlives a restart of all replicas. Permanent changes must be
// made in code or in the rules file.
//
// The mode, a block and each limit are resolved separately. The order of precedence, from highest
// to lowest, is: an override for all rules, one for the key under its plan, one for the key, an
// exception in the rules file, an override for the plan, and one for the rule name. At the same
// level, the later override wins. While the Change doesn't fit a replica's rule, it has no effect
// there, but a Block still applies; to find that out, try bucket.Rule.Apply.
type Override struct {
	// Rule is the name of a rule, which includes its plans, or one plan such as "api@gold". It is
	// required, unless AllRules is set.
	Rule string
	// Key is the key that the override is for. It is the key that the route counts by: with
	// httpmw.Hashed, the result of the key function. Only its digest is kept. It is required, unless
	// AllKeys or AllRules is set.
	Key string
	// AllKeys changes the rule for all keys. Key must be empty.
	AllKeys bool
	// AllRules is the kill switch, for all rules and their keys. Rule and Key must be empty, and
	// Change must be "mode off" or "mode shadow". The switch spares Node.Wait, the calls of package
	// outgoing, concurrency limits, and rules with the failure policy Deny.
	AllRules bool
	// Change has a mode, new numbers for limits of the rule, or both; see bucket.ParseChange. It
	// has at most 512 bytes, and is "" for a block alone.
	Change string
	// Block denies every request for the key while the rule is enforced. Reset doesn't end such a
	// block.
	Block bool
	// Until is when the override expires, at most MaxOverride from now. Each replica goes by its
	// own wall clock.
	Until time.Time
	// By names the author, and is required. Note says whose key it is, and why. Each has at most
	// 200 bytes.
	By, Note string
}

// OverrideResult is the result of [Node.Override] and [Node.EndOverride].
type OverrideResult struct {
	// ID identifies the override on all replicas.
	ID string
	// Replicas is the number of replicas that have confirmed the change, including this one.
	Replicas int
}

// OverrideInfo describes an override that is in force or has ended. Fields without a comment are as
// in [Override].
type OverrideInfo struct {
	// ID is the argument for Node.EndOverride.
	ID string
	// Rule is the name of the rule or plan, or "" for the kill switch.
	Rule string
	// Digest is the digest of the key, as in Location, or "" for all keys.
	Digest   string
	Change   string
	Block    bool
	Until    time.Time
	By, Note string
	// Created is when the override was put in force.
	Created time.Time
	// Ended is zero while the override is in force.
	Ended time.Time
	// EndedBy names who ended the override early or replaced it, and is otherwise "".
	EndedBy string
}

// Override puts an override in force. It replaces earlier overrides of the same rule and key if it
// names the same limits, and sets everything that they set.
//
// The override applies to this replica at once. Override then waits until all members have it,
// until ctx ends, or for 2 s. The result says how many replicas have it, including this one.
// The others get it as soon as they can be reached, and so do replicas that join later.
//
// The node knows the rules of httpmw, grpcmw and outgoing, except those of RuleBy. A Change that fits
// no plan of a known rule is an error, or only a warning if RuleBy may choose further plans. For an
// unknown rule it has no effect, and neither has a misspelled name. Use InForce to check the result.
//
// The errors are bucket.ErrClosed, ErrTooManyOverrides, and one that names each invalid field. The
// kill switch never fails with ErrTooManyOverrides.
func (n *Node) Override(ctx context.Context, o Override) (OverrideResult, error) {
	if n.life.phase().hasStopped() {
		return OverrideResult{}, bucket.ErrClosed
	}
	change, err := o.check(n.clock.Wall())
	if err := errors.Join(err, n.checkFit(o.Rule, change)); err != nil {
		return OverrideResult{}, fmt.Errorf("cluster: override: %w", err)
	}
	w := &pb.Override{
		Rule: []byte(o.Rule), Change: []byte(change.String()), Block: o.Block, Until: o.Until.UnixNano(), By: []byte(o.By), Note: []byte(o.Note),
	}
	if o.Key != "" {
		w.Key = encodeDigest(n.digest(placeholderRule(o.Rule), o.Key))
	}
	number, err := n.overrides.Add(w, func(earlier *pb.Override) bool { return replaces(w, earlier) })
	if err != nil {
		return OverrideResult{}, err
	}
	id := formatID(number)
	n.config.Log.Info("made an override", "id", id, "rule", o.Rule, "change", change, "block", o.Block, "until", o.Until, "by", o.By, "note", o.Note)
	return OverrideResult{ID: id, Replicas: n.awaitOverridesConfirmed(ctx)}, nil
}

// EndOverride ends an override early and permanently. by names the operator. It waits like
// Override. The errors are bucket.ErrClosed, ErrUnknownOverride, and one for an invalid name.
// Ending an override that has already ended is not an error.
func (n *Node) EndOverride(ctx context.Context, id, by string) (OverrideResult, error) {
	if n.life.phase().hasStopped() {
		return OverrideResult{}, bucket.ErrClosed
	}
	if err := checkAuthor(by); err != nil {
		return OverrideResult{}, fmt.Errorf("cluster: ending an override: %w", err)
	}
	number, err := strconv.ParseUint(id, 16, 64)
	if err != nil {
		return OverrideResult{}, ErrUnknownOverride
	}
	if err := n.overrides.End(number, []byte(by)); err != nil {
		return OverrideResult{}, err
	}
	n.config.Log.Info("ended an override", "id", id, "by", by)
	return OverrideResult{ID: id, Replicas: n.awaitOverridesConfirmed(ctx)}, nil
}

// Overrides returns the overrides in force, and those that have ended in the last week, the oldest
// first.
func (n *Node) Overrides() (all []OverrideInfo) {
	for _, e := range n.overrides.List() {
		o := OverrideInfo{
			Rule: string(e.Rule), Change: string(e.Change), Block: e.Block, Until: time.Unix(0, e.Until).UTC(), By: string(e.By), Note: string(e.Note),
			ID: formatID(e.Id), Digest: hex.EncodeToString(e.Key), Created: time.Unix(0, e.Made).UTC(), EndedBy: string(e.EndedBy),
		}
		switch {
		case e.Ended != 0:
			o.Ended = time.Unix(0, e.Ended).UTC()
		case e.HasExpired:
			o.Ended = o.Until
		}
		all = append(all, o)
	}
	return all
}

// check validates a new override and returns its parsed Change. The error lists every invalid
// field.
func (o Override) check(now time.Time) (change bucket.Change, err error) {
	errs := []error{o.checkScope()}
	require := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	if o.Change != "" || !o.Block {
		change, err = bucket.ParseChange(o.Change)
		require(err == nil, "field Change needs limits or a mode, unless Block is set: %w", err)
		require(len(change.String()) <= maxChangeBytes, "field Change has more than %d bytes", maxChangeBytes)
	}
	if o.AllRules && err == nil {
		onlySuspends := len(change.Limits) == 0 && change.Mode != bucket.Enforce
		require(onlySuspends, `field AllRules is the kill switch, so Change must be "mode off" or "mode shadow"`)
	}
	require(!o.Block || o.Key != "", "field Block needs a Key; to deny all keys, change a limit to 0")
	require(o.Until.After(now) && !o.Until.After(now.Add(MaxOverride)), "field Until must be in the future, and at most 90 days away, not %s", o.Until.Format(time.RFC3339))
	require(len(o.Note) <= maxNoteBytes, "field Note has %d bytes; the maximum is %d", len(o.Note), maxNoteBytes)
	return change, errors.Join(append(errs, checkAuthor(o.By))...)
}

// checkScope validates the fields that say to whom an override applies. An empty string may come
// from an unset variable, so it never stands for all keys or rules.
func (o Override) checkScope() error {
	var errs []error
	switch {
	case o.AllRules && o.Rule != "":
		errs = append(errs, errors.New("fields AllRules and Rule are both set; for all keys of one rule, set AllKeys instead"))
	case o.AllRules:
	case o.Rule == "":
		errs = append(errs, errors.New("field Rule is empty; name a rule, or set AllRules for the kill switch"))
	case placeholderRule(o.Rule) == nil:
		errs = append(errs, errors.New("field Rule is not a valid rule or plan name, such as api or api@gold"))
	}
	isForAllKeys := o.AllKeys || o.AllRules
	switch {
	case isForAllKeys && o.Key != "":
		errs = append(errs, errors.New("field Key is set, but AllKeys or AllRules means all keys; choose one"))
	case !isForAllKeys && o.Key == "":
		errs = append(errs, errors.New("field Key is empty; name a key, or set AllKeys to change the rule for everybody"))
	}
	return errors.Join(errs...)
}

// checkFit returns an error if the node knows the rule or plan with a name, and a change fits none of
// its plans.
func (n *Node) checkFit(name string, change bucket.Change) error {
	var misfits []error
	mayHaveMorePlans := false
	for _, e := range catalog.List(n) {
		switch {
		case e.Rule == nil: // RuleBy chooses a rule for each request
			mayHaveMorePlans = !strings.Contains(name, "@")
		case e.Rule.Name() == name, e.Rule.FullName() == name:
			_, err := e.Rule.Apply(change)
			if err == nil {
				return nil
			}
			misfits = append(misfits, err)
		}
	}
	misfit := errors.Join(misfits...)
	switch {
	case misfit == nil:
		return nil
	case mayHaveMorePlans:
		n.config.Log.Warn("the change of an override fits no known plan of its rule, so it has no effect unless RuleBy chooses one that it fits", "error", misfit)
		return nil
	}
	return fmt.Errorf("field Change would have no effect: %w", misfit)
}

func checkAuthor(by string) error {
	if strings.TrimSpace(by) == "" || len(by) > maxNoteBytes {
		return fmt.Errorf("field By must name the operator, in 1 to %d bytes", maxNoteBytes)
	}
	return nil
}

// placeholderRule returns a rule with the given name and an arbitrary limit, or nil if the name is
// invalid.
func placeholderRule(name string) *bucket.Rule {
	rule, _ := bucket.NewRule(name, []bucket.Limit{{Count: 1, Per: time.Second}})
	return rule
}

// replaces reports whether a later override makes an earlier one obsolete.
//
// The two must name the same limits. Suppose that the earlier one changes the hourly limit, and the
// later one the hourly and the daily. The later one doesn't fit a plan without a daily limit, so
// that plan still needs the earlier one.
func replaces(later, earlier *pb.Override) bool {
	next, last := changeOf(later), changeOf(earlier)
	isMissingFromLater := func(l bucket.Limit) bool {
		return !slices.ContainsFunc(next.Limits, func(m bucket.Limit) bool {
			m.Count, m.Burst = l.Count, l.Burst
			return m == l
		})
	}
	hasSameLimits := len(next.Limits) == len(last.Limits) && !slices.ContainsFunc(last.Limits, isMissingFromLater)
	return hasSameLimits && (later.Block || !earlier.Block) && (next.HasMode || !last.HasMode)
}

// changeOf parses an override's Change. Text that it can't parse, such as the syntax of a later
// release, yields an empty change.
func changeOf(o *pb.Override) bucket.Change {
	change, _ := bucket.ParseChange(string(o.Change))
	return change
}

func formatID(id uint64) string { return fmt.Sprintf("%016x", id) }

func encodeDigest(d store.Digest) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, d.Hi), d.Lo)
}

// awaitOverridesConfirmed waits until all members have the overrides of this replica, and returns
// how many replicas have them.
func (n *Node) awaitOverridesConfirmed(ctx context.Context) (replicas int) {
	ctx, cancel := n.lag.WithTimeout(ctx, overrideConfirmTimeout)
	defer cancel()
	for version := n.overrides.Version(); ; {
		others := n.otherMembers()
		confirmed := n.overrides.CountConfirmed(others, version)
		if confirmed == len(others) || n.life.phase().hasStopped() || !idle.Sleep(ctx, readyPollInterval) {
			return confirmed + 1
		}
	}
}

// overridesCallKind identifies the calls that exchange overrides.
const overridesCallKind = uint8(pb.CallKind_CALL_OVERRIDES)

func (n *Node) newOverrides() *overrides.Table {
	return overrides.New(overrides.Config{
		Members: n.otherMembers,
		Call: func(ctx context.Context, to replica.Incarnation, payload []byte) ([]byte, error) {
			return n.call(ctx, to, overridesCallKind, payload, overrideConfirmTimeout)
		},
		Changed: n.overridesChanged, Wall: n.clock.Wall, Go: n.background, Log: n.config.Log,
	})
}

// mergeOverrides merges an encoded table of overrides from another replica or from a snapshot.
func (n *Node) mergeOverrides(table []byte) ([]byte, error) {
	merged, err := n.overrides.Merge(table)
	return merged, n.ownership.SkipUnreadable(err)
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
