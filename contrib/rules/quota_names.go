package rules

import (
	"slices"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// quotaNames finds plans that are meant to share a quota, but don't: one names its calendar limit quota, and
// the other omits that name, or spells it with capitals. Any other name may be meant to count apart, as for
// a trial. The map has the first plan with such a limit.
type quotaNames map[quotaPeriod]*bucket.Rule

type quotaPeriod struct {
	rule string
	per  time.Duration
}

// conflictOf returns an earlier plan that shares no quota of some period with plan, or nil.
func (first quotaNames) conflictOf(plan *bucket.Rule) *bucket.Rule {
	for _, l := range quotasOf(plan) {
		period := quotaPeriod{plan.Name(), l.Per}
		if first[period] == nil {
			first[period] = plan
		}
		if !shareQuota(first[period], plan, l.Per) {
			return first[period]
		}
	}
	return nil
}

func quotasOf(plan *bucket.Rule) []bucket.Limit {
	return slices.DeleteFunc(plan.Limits(), func(l bucket.Limit) bool {
		isQuota := l.Calendar && (l.Name == "" || strings.EqualFold(l.Name, "quota"))
		return !isQuota
	})
}

func shareQuota(a, b *bucket.Rule, per time.Duration) bool {
	for _, x := range a.Limits() {
		for _, y := range b.Limits() {
			if x.Calendar && y.Calendar && x.Per == per && y.Per == per && x.Name == y.Name {
				return true
			}
		}
	}
	return false
}
