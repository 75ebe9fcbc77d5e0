package admin

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin/internal/find"
	"github.com/shoal-dev/shoal/contrib/admin/internal/format"
	"github.com/shoal-dev/shoal/contrib/admin/internal/judge"
)

// overrideDelay is how long after its end an override may still decide a request here. The news of the end
// may have to come from another replica, and a request may have begun just before the end.
const overrideDelay = 2 * time.Second

// enforcement lists the rules that deny nobody, because they are off or in shadow mode. A rule is "on trial"
// if the service itself defines it in shadow mode, which is intended and so no problem.
type enforcement struct {
	hasKillSwitch bool
	namesByMode   map[bucket.Mode][]string // the rules by their modes in force, except those on trial
	onTrial       []string                 // the names of the rules that are deployed in shadow mode
	offEnded      time.Time                // the latest end of an override that switched rules off
}

// enforcementOf finds the mode in force of each known rule. For a rule that the page doesn't know, it takes
// the mode from an override for all keys of that rule, if there is one.
func (a *admin) enforcementOf(known []*bucket.Rule) enforcement {
	e, byName := enforcement{namesByMode: map[bucket.Mode][]string{}}, find.GroupByName(known)
	for _, rule := range known {
		mode := a.node.InForce(rule, "").Mode()
		if mode == bucket.Shadow && rule.Mode() == bucket.Shadow {
			e.onTrial = append(e.onTrial, rule.FullName())
			continue
		}
		e.namesByMode[mode] = append(e.namesByMode[mode], rule.FullName())
	}
	for _, o := range a.node.Overrides() {
		if o.Digest != "" {
			continue
		}
		switch mode := judge.ChangeOf(o).Mode; {
		case !o.Ended.IsZero():
			if mode == bucket.Off && o.Ended.After(e.offEnded) {
				e.offEnded = o.Ended
			}
		case o.Rule == "":
			e.hasKillSwitch = true
		case byName[o.Rule] == nil:
			e.namesByMode[mode] = append(e.namesByMode[mode], o.Rule)
		}
	}
	return e
}

// problems returns the reasons why limits don't hold.
func (e enforcement) problems(r cluster.RecentStatus) (problems format.Sentences) {
	if e.hasKillSwitch {
		return format.Sentences{"Limits aren't enforced, because of the kill switch."}
	}
	for _, mode := range []bucket.Mode{bucket.Off, bucket.Shadow} {
		names := slices.Compact(e.namesByMode[mode])
		problems.AddIf(len(names) > 0, fmt.Sprintf("Limits aren't enforced for the rules in mode %v: %s.", mode, format.List(names)))
	}
	// A rule that the page doesn't know may be off too, and namesByMode would lack it. So also report if the
	// node has recently let requests pass under any rule that was off.
	problems.AddIf(r.Off > 0 && isOngoing(r.OffEpisode, offAlertDelay) && !e.hasOffEnded(r), describeOffDecisions(r))
	return problems
}

// notices names the rules on trial. After an override that switched rules off has ended, it also says that
// limits are enforced again, for as long as the node's recent counts include unchecked requests.
func (e enforcement) notices(r cluster.RecentStatus) (texts format.Sentences) {
	texts.AddIf(len(e.onTrial) > 0, "Deployed in shadow mode, which counts but denies nobody: "+format.List(slices.Compact(e.onTrial))+".")
	texts.AddIf(r.Off > 0 && e.hasOffEnded(r) && len(e.problems(r)) == 0, "Limits are enforced again. "+describeOffDecisions(r))
	return texts
}

// hasOffEnded reports whether an override that switched rules off has ended, and no request has passed under
// a rule that is off since then, apart from those within overrideDelay of the end.
func (e enforcement) hasOffEnded(r cluster.RecentStatus) bool {
	return time.Since(e.offEnded) < r.OffEpisode.SinceLast+overrideDelay
}

// describeOffDecisions says how often rules that were off have let a request pass. The text says "checks"
// rather than "requests", because the node counts per rule: 10 requests under 3 rules count as 30.
func describeOffDecisions(r cluster.RecentStatus) string {
	return fmt.Sprintf("In the last 5 minutes, rules that were off skipped %s, the last one %s ago. A request has one check for each of its rules.",
		format.Plural(r.Off, "check"), format.Duration(r.OffEpisode.SinceLast))
}
