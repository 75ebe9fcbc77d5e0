package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/testutil/size"
)

// A key uses its limit up while the wall clock is wrong, and then the clock is corrected. Simulated
// time begins at midnight on Saturday, 1 January 2000.
func TestCorrectedWallClock(t *testing.T) {
	size.Long(t)
	const day, hour = bucket.Day, time.Hour
	for name, c := range map[string]struct {
		limit              string
		at, ahead, suspend time.Duration
		wait               time.Duration
	}{
		"6 h behind":                {"1/day calendar", 12 * hour, -6 * hour, 0, 12 * hour},
		"6 h ahead":                 {"1/day calendar", 12 * hour, 6 * hour, 0, 12 * hour},
		"13 h behind":               {"1/day calendar", 14 * hour, -13 * hour, 0, 10 * hour},
		"13 h ahead":                {"1/day calendar", 2 * hour, 13 * hour, 0, 22 * hour},
		"ahead, in the next day":    {"1/day calendar", 20 * hour, 6 * hour, 0, 4 * hour},
		"behind, in the day before": {"1/day calendar", 3 * hour, -6 * hour, 0, 0},
		"years ahead":               {"1/month calendar", day, 900*day + hour, 0, 30 * day},
		"seconds ahead at midnight": {"1/day calendar", day - 5*time.Second, 10 * time.Second, 0, day + 5*time.Second},
		"a time zone":               {"1/week calendar in Asia/Tokyo", 12 * hour, -6 * hour, 0, 27 * hour},
		"aligned hours":             {"1/hour fixed aligned", hour / 2, -10 * time.Minute, 0, hour / 2},
		"a window of the key's own": {"1/day fixed", 12 * hour, -6 * hour, 0, day},
		"a token bucket":            {"1/day", 12 * hour, -6 * hour, 0, day},
		"suspended: a token bucket": {"1/day", 0, 0, 10 * hour, 14 * hour},
		"suspended: a calendar":     {"1/day calendar", 12 * hour, 0, 10 * hour, 2 * hour},
		"suspended and corrected":   {"1/day calendar", 12 * hour, -6 * hour, 10 * hour, 2 * hour},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(c.at)
				wall, rule := new(clock.Clock), bucket.MustRule("quota", c.limit)
				wall.Step(c.ahead)
				n, err := Start(clock.With(t.Context(), wall), Config{})
				if err != nil {
					t.Fatal(err)
				}
				defer n.Close()
				retryAfter := func() time.Duration {
					d, err := n.Take(t.Context(), rule, "ann", 1)
					if err != nil || d.Degraded {
						t.Fatalf("Take() = %+v, %v; want not degraded", d, err)
					}
					return d.RetryAfter
				}
				retryAfter()
				wall.Suspend(c.suspend)
				wall.Step(-c.ahead)
				if wait := retryAfter(); wait != c.wait {
					t.Fatalf("denied for %v, want %v", wait, c.wait)
				}
				time.Sleep(c.wait)
				if wait := retryAfter(); c.wait > 0 && wait != 0 {
					t.Errorf("RetryAfter after waiting = %v, want 0", wait)
				}
			})
		})
	}
}
