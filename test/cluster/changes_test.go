package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// A key has used some tokens, and the rule changes, as by a release or another plan. The key is
// denied for the time wait, whether it looks in between or not, and then has the given tokens.
// Simulated time begins on 1 January.
func TestChangedRules(t *testing.T) {
	sim.Long(t)
	const day, hour = bucket.Day, time.Hour
	for _, c := range []struct {
		old     string
		used    int64
		changed string
		wait    time.Duration
		tokens  int64
	}{
		{"10000/hour fixed", 9000, "100/hour fixed", hour, 100},
		{"100000/month calendar", 50000, "1000/month calendar", 31 * day, 1000},
		{"100000/month calendar", 50000, "1000/month calendar from 17", 31 * day, 1000},
		{"1000/month calendar", 1000, "100000/month calendar", 0, 99000},
		{"1000/month calendar", 1000, "1000/month calendar from 17", 16 * day, 1000},
		{"3600/hour", 3600, "10/hour", 3591 * time.Second, 1},
		{"10/hour", 10, "3600/hour burst 10", time.Second, 1},
		{"3600/hour leaky", 3600, "1/hour leaky", hour, 1},
		{"1000/hour log", 1000, "10/hour log", hour, 10},
		{"1000/hour sliding", 1000, "1/hour sliding", hour + 999*hour/1000 + 1, 1},
		{"q = 1000/12h", 500, "q = 10/second", 49100 * time.Millisecond, 1},
		{"q = 1000/hour fixed", 1000, "q = 5/12h fixed aligned", hour, 5},
		{"1000/day", 1000, "10/second; 1000/day", day / 1000, 1},
		{"10/second; 1000/day fixed", 10, "10/day fixed", day, 10},
		{"5/minute fixed; 5/day fixed", 5, "5/day fixed; 9/minute fixed", day, 5},
		{"5/day fixed", 5, "9/week fixed; 5/day fixed; 7/hour fixed", day, 5},
	} {
		for _, peeks := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s to %s/looks %t", c.old, c.changed, peeks), func(t *testing.T) {
				sim.Run(t, func(s *sim.Cluster) {
					r, rule := s.StartAlone(), bucket.MustRule("api", c.old)
					r.MustTake(rule, "ann", c.used)
					rule = bucket.MustRule("api", c.changed)
					if c.wait > 0 {
						if d := r.MustTake(rule, "ann", 1); d.Allowed || d.RetryAfter != c.wait {
							t.Fatalf("%+v, want a wait of %v", d, c.wait)
						}
					}
					for range 4 {
						if peeks {
							r.Left(rule, "ann")
							mustUsage(s, r, rule, "ann")
						}
						time.Sleep(c.wait / 4)
					}
					time.Sleep(c.wait % 4)
					if d, err := r.TakeAtMost(s.Context(), rule, "ann", 1e6); err != nil || d.Receipt.Tokens() != c.tokens {
						t.Errorf("%d tokens, want %d: %+v, %v", d.Receipt.Tokens(), c.tokens, d, err)
					}
				})
			})
		}
	}
}

// Looking at a key under another plan, cheaper or better, leaves the key as it was.
func TestLookingChangesNothing(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r, rule := s.StartAlone(), bucket.MustRule("api", "q = 100/10h")
		r.MustTake(rule, "ann", 50)
		for _, text := range []string{"q = 1/23h", "q = 1000/second", "q = 60/hour log", "q = 0/10h"} {
			r.Left(bucket.MustRule("api", text), "ann")
			if usedOf(s, r, bucket.MustRule("api", text), "ann") == 0 {
				s.Errorf("Usage(%s) = 0 used, want the usage of the key's own plan", text)
			}
			time.Sleep(time.Hour)
		}
		if left := r.Left(rule, "ann"); left != 90 {
			t.Errorf("%d tokens left, want 90", left)
		}
	})
}

// A request is running while its customer moves to a smaller plan. Its cost is no debt under that
// plan.
func TestSettleAcrossAPlanChange(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r := s.StartAlone()
		gold, free := bucket.MustRule("api", "100000/month calendar"), bucket.MustRule("api", "1000/month calendar")
		d := r.MustTake(gold, "ann", 10)
		if _, err := r.Settle(s.Context(), d.Receipt, 30000); err != nil {
			t.Fatal(err)
		}
		if u := mustUsage(s, r, free, "ann").Limits[0]; u.Used != 30000 || u.Debt != 0 || u.ResetAfter != 31*bucket.Day {
			t.Errorf("Usage() = %+v, want 30000 used, no debt, and a reset after 31 days", u)
		}
	})
}

// The rule changes while a request is running, and another request moves the bucket to the new
// limit. The whole cost is charged, and is no debt if one of the two rules has room for it.
func TestSettleAfterTheBucketHasMoved(t *testing.T) {
	const month = 31 * bucket.Day
	for _, c := range []struct {
		old, changed string
		resetAfter   time.Duration
	}{
		{"100000/month calendar", "1000/month calendar", month},
		{"1000000/month calendar", "20/month calendar", month},
		{"20/month calendar", "1000000/month calendar", month},
		{"100000/day fixed", "20/day fixed", bucket.Day},
		{"100000/day sliding", "20/day sliding", 2 * bucket.Day},
		{"100000/day", "20/day", bucket.Day},
		{"q = 100000/day fixed", "q = 20/day log", bucket.Day},
		{"100000/day fixed", "100000/day fixed; 20/hour fixed", bucket.Day},
	} {
		t.Run(fmt.Sprintf("%s to %s", c.old, c.changed), func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				r, rule := s.StartAlone(), bucket.MustRule("api", c.old)
				d := r.MustTake(rule, "ann", 10)
				rule = bucket.MustRule("api", c.changed)
				for _, cost := range []int64{15, 50000} { // the second Settle has the Receipt of the first
					r.MustTake(rule, "ann", 1)
					var err error
					if d, err = r.Settle(s.Context(), d.Receipt, cost); err != nil {
						t.Fatal(err)
					}
				}
				limits := mustUsage(s, r, rule, "ann").Limits
				if limits[0].Used != 50002 {
					t.Errorf("%d tokens used, want 50002", limits[0].Used)
				}
				for _, u := range limits {
					if u.Debt != 0 || u.ResetAfter > c.resetAfter {
						t.Errorf("Usage() = %+v, want no debt, and a reset within %v", u, c.resetAfter)
					}
				}
			})
		})
	}
}

// Tokens that the former limit allowed are no debt under a limit that is lower but refills sooner.
func TestUsageUnderALowerLimit(t *testing.T) {
	for _, c := range []struct {
		old, changed string
		used, debt   int64
	}{
		{"q = 1000/12h fixed", "q = 100/hour fixed", 900, 0},
		{"q = 1000/12h fixed", "q = 100/hour fixed", 1050, 50},
		{"q = 1000/12h", "q = 10/second", 900, 0},
		{"q = 1000/12h log", "q = 100/hour sliding", 900, 0},
		{"q = 1000/day fixed", "q = 2000/day fixed", 1050, 0},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				r, old := s.StartAlone(), bucket.MustRule("api", c.old)
				d := r.MustTake(old, "ann", 900)
				if _, err := r.Settle(s.Context(), d.Receipt, c.used); err != nil {
					t.Fatal(err)
				}
				changed := bucket.MustRule("api", c.changed)
				for _, when := range []string{"before a request", "after a request"} {
					if u := mustUsage(s, r, changed, "ann").Limits[0]; u.Used != c.used || u.Debt != c.debt {
						t.Errorf("%s: Usage() = %+v, want %d used and a debt of %d", when, u, c.used, c.debt)
					}
					r.MustTake(changed, "ann", changed.Capacity())
				}
			})
		})
	}
}

// One second into a window of 5 s, the period becomes 8 s. The window keeps its beginning. But a
// key without tokens gets them back as soon as it was promised, and every answer says the same.
func TestALongerWindow(t *testing.T) {
	for used, want := range map[int64]time.Duration{1: 7 * time.Second, 10: 4 * time.Second} {
		t.Run(fmt.Sprintf("%d used", used), func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				r, rule := s.StartAlone(), bucket.MustRule("api", "a = 10 per 5s fixed")
				r.MustTake(rule, "ann", used)
				time.Sleep(time.Second)
				rule = bucket.MustRule("api", "a = 10 per 8s fixed")
				if u := mustUsage(s, r, rule, "ann").Limits[0]; u.Remaining != 10-used || u.ResetAfter != want {
					t.Errorf("Usage: %+v, want a reset after %v", u, want)
				}
				if d := r.MustTake(rule, "ann", 1); d.ResetAfter != want {
					t.Errorf("Take: %+v, want a reset after %v", d, want)
				}
				time.Sleep(want - 1)
				if left := r.Left(rule, "ann"); left == 10 {
					t.Error("the window has ended early")
				}
				time.Sleep(time.Nanosecond)
				if left := r.Left(rule, "ann"); left != 10 {
					t.Errorf("%d tokens after the end of the window", left)
				}
			})
		})
	}
}

// Callers who wait while their limit is lowered get their turns at the new rate.
func TestTurnsAfterALowerLimit(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r, slow := s.StartAlone(), bucket.MustRule("api", "1/second")
		r.MustTake(bucket.MustRule("api", "100/second"), "ann", 100)
		began := time.Now()
		for i := range 4 {
			if _, err := r.Wait(s.Context(), slow, "ann", 1); err != nil {
				t.Fatal(err)
			}
			if got, want := time.Since(began), time.Duration(i+1)*time.Second; got != want {
				t.Errorf("turn %d after %v, want %v", i, got, want)
			}
		}
	})
}
