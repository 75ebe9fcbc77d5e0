package rules

import (
	"slices"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// quotaNames finds plans that are meant to share a quota, but don't. Plans share the usage of a limit only if
// it has the same name in both. So if one plan has "quota = 1000/month calendar", and another omits the name
// or writes "Quota =", a customer who changes the plan starts at zero. Any other name, such as "trial =", is
// taken to count apart on purpose.
//
// For each rule and period, the map has the first plan with a calendar limit that is unnamed or named quota.
type quotaNames map[quotaPeriod]*bucket.Rule

type quotaPeriod struct {
	rule string
	per  time.Duration
}

// conflictOf records the quotas of plan. It returns an earlier plan whose quota of the same period is named
// differently, or nil.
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
