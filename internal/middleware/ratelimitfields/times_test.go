package ratelimitfields

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

func TestUntilReset(t *testing.T) {
	const s, day, unknown = time.Second, bucket.Day, time.Duration(-1)
	for _, tt := range []struct {
		rule string
		d    bucket.Decision
		want time.Duration
	}{
		{"10/minute", bucket.Decision{RetryAfter: 6 * s, ResetAfter: 60 * s}, 60 * s},
		{"10/minute", bucket.Decision{RetryAfter: 90 * s, ResetAfter: 60 * s}, 90 * s}, // a block
		{"10/minute", bucket.Decision{RetryAfter: bucket.Never, ResetAfter: 6 * s}, 6 * s},
		{"0/minute", bucket.Decision{RetryAfter: bucket.Never, ResetAfter: bucket.Never}, unknown},
		{"2 concurrent", bucket.Decision{}, unknown},
		{"10/minute sliding", bucket.Decision{RetryAfter: 26 * s, ResetAfter: 80 * s}, 26 * s},
		{"10/minute fixed", bucket.Decision{Allowed: true, ResetAfter: 20 * s}, 20 * s},
		{"10/minute fixed", bucket.Decision{Allowed: true, ResetAfter: 80 * s}, 20 * s}, // a debt
		// Simulated time begins on 1 January 2000, and a debt lasts through that year's February.
		{"10/month calendar", bucket.Decision{Allowed: true, ResetAfter: (31 + 29) * day}, 31 * day},
	} {
		synctest.Test(t, func(t *testing.T) {
			rule := bucket.MustRule("api", tt.rule)
			tt.d.Limit = rule.Limits()[0]
			got, known := UntilReset(rule, &tt.d)
			if !known {
				got = unknown
			}
			if got != tt.want {
				t.Errorf("UntilReset(%q, %+v) = %v, want %v", tt.rule, tt.d, got, tt.want)
			}
		})
	}
}
