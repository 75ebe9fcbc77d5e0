package envoyrls

import (
	"strings"
	"time"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"

	"github.com/shoal-dev/shoal/bucket"
)

// A unit is a time unit in Envoy's protocol.
type unit struct {
	name string
	per  time.Duration
	code rls.RateLimitResponse_RateLimit_Unit
}

// units lists the time units as envoyproxy/ratelimit defines them: a month is 30 days, and a year
// 365 days.
var units = [...]unit{
	{"SECOND", time.Second, rls.RateLimitResponse_RateLimit_SECOND},
	{"MINUTE", time.Minute, rls.RateLimitResponse_RateLimit_MINUTE},
	{"HOUR", time.Hour, rls.RateLimitResponse_RateLimit_HOUR},
	{"DAY", bucket.Day, rls.RateLimitResponse_RateLimit_DAY},
	{"WEEK", bucket.Week, rls.RateLimitResponse_RateLimit_WEEK},
	{"MONTH", bucket.Month, rls.RateLimitResponse_RateLimit_MONTH},
	{"YEAR", 365 * bucket.Day, rls.RateLimitResponse_RateLimit_YEAR},
}

// unitOf returns the unit with the given name, ignoring case.
func unitOf(name string) (unit, bool) {
	for _, u := range units {
		if strings.EqualFold(u.name, name) {
			return u, true
		}
	}
	return unit{}, false
}

// unitCode returns the unit whose length is per, or UNKNOWN. Envoy omits an unknown unit in its
// headers.
func unitCode(per time.Duration) rls.RateLimitResponse_RateLimit_Unit {
	for _, u := range units {
		if u.per == per {
			return u.code
		}
	}
	if per == 12*bucket.Month { // Shoal's rule syntax defines a year as 12 months
		return rls.RateLimitResponse_RateLimit_YEAR
	}
	return rls.RateLimitResponse_RateLimit_UNKNOWN
}

// alignedWindow returns a limit as in envoyproxy/ratelimit: a fixed window that begins at a
// multiple of its length since the Unix epoch.
func alignedWindow(count int64, per time.Duration) bucket.Limit {
	return bucket.Limit{Algorithm: bucket.FixedWindow, Aligned: true, Count: count, Per: per}
}
