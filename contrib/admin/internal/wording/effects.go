package wording

import (
	"fmt"
	"strings"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin/internal/find"
	"github.com/shoal-dev/shoal/contrib/admin/internal/format"
	"github.com/shoal-dev/shoal/contrib/admin/internal/judge"
)

// MaxListed is the maximum number of rules, cards or effects that a page lists. Without it, the page of a
// service with 10,000 rules would have megabytes.
const MaxListed = 50

// An Effect is what an override does to one rule in force.
type Effect struct {
	Before, After *bucket.Rule
	MayDiffer     []bool // see judge.Finding; nil if the limits of Before are certain
}

// Effects describes how a change alters each rule, or why it leaves a rule as it is. name is the rule or plan
// that the change is for, or "" for the kill switch. Beyond MaxListed rules, Effects only counts them.
func Effects(name string, change bucket.Change, all []Effect) (texts []string) {
	for _, e := range all {
		text := e.describe(change)
		wanted, err := e.Before.Apply(change)
		switch {
		case text != "":
		case change.String() == "": // the action blocks a key or ends an override
			continue
		case !judge.AppliesTo(name, e.Before):
			text = fmt.Sprintf("not affected, and stays in mode %v", e.After.Mode())
		case err != nil:
			text = "no effect, because it has no such limit"
		case Diff(e.Before, wanted) != "":
			text = "no effect while a stronger override is in force"
		default:
			text = "the same as now"
		}
		texts = append(texts, e.Before.FullName()+": "+text+".")
	}
	if more := len(texts) - MaxListed; more > 0 {
		return append(texts[:MaxListed], "And "+format.Plural(more, "more rule")+".")
	}
	return texts
}

// Diff describes how a rule's limits and mode changed, and which limits stayed the same. It returns "" if
// nothing changed.
func Diff(before, after *bucket.Rule) string {
	return Effect{Before: before, After: after}.describe(bucket.Change{})
}

func (e Effect) describe(change bucket.Change) string {
	var changed, kept []string
	for i, l := range e.Before.Limits() {
		mayDiffer := e.MayDiffer != nil && e.MayDiffer[i]
		switch old, next := format.Limit(l), format.Limit(e.After.Limits()[i]); {
		case mayDiffer && judge.Touches(change, e.Before)[i]:
			changed = append(changed, next+" replaces the customer's limit, whether that is lower or higher")
		case mayDiffer:
		case old != next:
			changed = append(changed, "from "+old+" to "+next)
		default:
			kept = append(kept, old+" stays")
		}
	}
	if len(changed) > 0 {
		changed = append(changed, kept...)
	}
	if e.Before.Mode() != e.After.Mode() {
		text := fmt.Sprintf("from mode %v to %v", e.Before.Mode(), e.After.Mode())
		if e.After.Mode() != bucket.Enforce {
			text += ", which denies no requests"
		}
		changed = append(changed, text)
	}
	return strings.Join(changed, "; ")
}

// WhyIneffective explains why o doesn't yet have its intended effect, or returns "". rules are the
// rules in force after o was created.
func WhyIneffective(o cluster.OverrideInfo, rules []*bucket.Rule) string {
	for _, rule := range rules {
		if !judge.AppliesTo(o.Rule, rule) {
			continue
		}
		if !judge.ChangeOf(o).HasMode && rule.Mode() != bucket.Enforce {
			return fmt.Sprintf("%s is in mode %v and denies no requests.", rule.FullName(), rule.Mode())
		}
		if wanted, err := rule.Apply(judge.ChangeOf(o)); err == nil && Diff(rule, wanted) != "" {
			return fmt.Sprintf("a stronger override takes precedence for %s.", rule.FullName())
		}
	}
	return ""
}

// UsageEffect describes a change of a key's usage, such as "Per day: from 990 used to 490." It omits the
// limit's count, because the customer may have a limit of their own with another count.
func UsageEffect(before bucket.LimitUsage, used int64) string {
	return fmt.Sprintf("%s: from %s used to %s.", format.Counter(before.Limit), format.Number(before.Used), format.Number(used))
}

// Bucket describes a target for a question, with the given name of its rule or plan.
func Bucket(t find.Target, name string) string {
	if t.IsSharedByAll {
		return "the bucket that ALL clients share under " + name
	}
	return fmt.Sprintf("the key %s under %s", format.Key(t.Key), name)
}
