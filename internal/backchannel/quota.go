package backchannel

import (
	"fmt"
	"slices"

	"github.com/shoal-dev/shoal/bucket"
)

// QuotaIndex returns the index of the quota among a rule's limits: the calendar limit named quota, or else
// the only calendar limit. A node and the fake of package buckettest both use QuotaIndex, so that they choose
// the same limit. The error wraps bucket.ErrNoQuota.
func QuotaIndex(rule *bucket.Rule) (int, error) {
	limits := rule.Limits()
	isCalendar := func(l bucket.Limit) bool { return l.Calendar }
	named := slices.IndexFunc(limits, func(l bucket.Limit) bool { return l.Name == "quota" })
	first := slices.IndexFunc(limits, isCalendar)
	switch {
	case named >= 0 && limits[named].Calendar:
		return named, nil
	case named >= 0 || first < 0:
		return 0, fmt.Errorf("%w: %q needs a limit that follows the calendar, such as quota = 1000/month calendar; "+
			"a limit in use starts at zero if that changes its name or its period, or the algorithm of an unnamed one", bucket.ErrNoQuota, rule.FullName())
	case slices.ContainsFunc(limits[first+1:], isCalendar):
		return 0, fmt.Errorf("%w: %q has several calendar limits, so one needs the name quota; a limit in use starts at zero when it gets that name", bucket.ErrNoQuota, rule.FullName())
	}
	return first, nil
}
