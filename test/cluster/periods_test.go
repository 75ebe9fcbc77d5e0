package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// namedQuotas returns a rule for each algorithm and each kind of period. Each has one limit of 100
// tokens, which is named quota.
func namedQuotas() (rules []*bucket.Rule) {
	add := func(period, algorithm string) {
		rules = append(rules, bucket.MustRule("api", fmt.Sprintf("quota = 100 per %s %s", period, algorithm)))
	}
	for _, period := range []string{"second", "hour", "23h59m59s", "day", "24h0m1s", "week", "month", "year"} {
		for _, algorithm := range []string{"", "leaky", "fixed", "fixed aligned", "sliding", "sliding aligned", "log"} {
			add(period, algorithm)
		}
	}
	for _, period := range []string{"day", "week", "month", "year"} {
		add(period, "calendar")
	}
	add("day", "calendar in Europe/Berlin")
	add("month", "calendar from 17")
	return rules
}

// A key uses one limit, then another with the same name, and then returns to the first. The two
// share their count if they have the same period, or if both periods are shorter than a day.
func TestWhichPeriodsShareACount(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r, rules := s.StartAlone(), namedQuotas()
		for _, first := range rules {
			for _, second := range rules {
				key := first.Text() + " to " + second.Text()
				r.MustTake(first, key, 30)
				r.MustTake(second, key, 4)

				want := [2]int64{30, 4}
				if a, b := first.Limits()[0].Per, second.Limits()[0].Per; a == b || max(a, b) < bucket.Day {
					want = [2]int64{34, 34}
				}
				if got := [2]int64{usedOf(s, r, first, key), usedOf(s, r, second, key)}; got != want {
					s.Errorf("%s: Usage() under each = %d, want %d", key, got, want)
				}
			}
		}
	})
}

// usedOf returns the usage of a key under the first limit of a rule.
func usedOf(s *sim.Cluster, r *sim.Replica, rule *bucket.Rule, key string) int64 {
	s.Helper()
	return mustUsage(s, r, rule, key).Limits[0].Used
}

// A monthly quota becomes a daily one on the 21st. The customer gets the whole daily quota on that
// day and on the next, and no more.
func TestAShorterPeriodLocksNobodyOut(t *testing.T) {
	for name, c := range map[string]struct{ monthly, used, daily int64 }{
		"a deploy":           {50_000, 20_000, 2000},
		"an upgrade":         {1000, 1000, 500},
		"the end of a trial": {10_000, 1400, 100},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				time.Sleep(21*bucket.Day - time.Minute) // simulated time begins on 1 January
				r := s.StartAlone()
				r.MustTake(bucket.MustRule("api", fmt.Sprintf("quota = %d/month calendar", c.monthly)), "ann", c.used)
				daily := bucket.MustRule("api", fmt.Sprintf("quota = %d/day calendar", c.daily))
				for _, day := range []string{"21st", "22nd"} {
					if d := r.MustTake(daily, "ann", c.daily); !d.Allowed || d.Remaining != 0 {
						s.Errorf("on the %s: Take(%d) = %+v, want allowed with none remaining", day, c.daily, d)
					}
					time.Sleep(2 * time.Minute)
				}
			})
		})
	}
}

func monthlyAndDailyPlans() (monthly, daily *bucket.Rule) {
	return bucket.MustRule("api@monthly", "quota = 300/month calendar"), bucket.MustRule("api@daily", "quota = 20/day calendar")
}

func TestAlternatingPlansGiveEachQuotaOnce(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r := s.StartAlone()
		monthly, daily := monthlyAndDailyPlans()
		served := map[*bucket.Rule]int64{}
		for range 500 {
			for _, plan := range []*bucket.Rule{monthly, daily} {
				if r.MustTake(plan, "ann", 1).Allowed {
					served[plan]++
				}
			}
		}
		if served[monthly] != 300 || served[daily] != 20 {
			s.Errorf("the plans served %d and %d requests, want 300 and 20", served[monthly], served[daily])
		}
	})
}

// A request is running while its customer moves to a plan with another period.
func TestSettleInTheCountThatAdmitted(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r := s.StartAlone()
		monthly, daily := monthlyAndDailyPlans()
		for _, cost := range []int64{0, 4, 250} {
			key := fmt.Sprint(cost)
			running := r.MustTake(monthly, key, 10)
			r.MustTake(daily, key, 15)
			if _, err := r.Settle(s.Context(), running.Receipt, cost); err != nil {
				s.Fatal(err)
			}
			if month, day := usedOf(s, r, monthly, key), usedOf(s, r, daily, key); month != cost || day != 15 {
				s.Errorf("after Settle(%d), %d are used in the month and %d in the day, want %d and 15", cost, month, day, cost)
			}
		}
	})
}

// A block concerns the key, but a Reset gives back only the tokens of the plan that it is given.
func TestBlockAndResetAcrossPeriods(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r := s.StartAlone()
		monthly, daily := monthlyAndDailyPlans()
		r.MustTake(monthly, "ann", 100)
		r.MustTake(daily, "ann", 10)
		setup.Must(s, r.Block(s.Context(), monthly, "ann", time.Hour))
		if d := r.MustTake(daily, "ann", 1); d.Reason != bucket.ByBlock {
			s.Errorf("Take() under the other plan = %+v, want a denial by the block", d)
		}
		r.MustReset(daily, "ann")
		if month, day := usedOf(s, r, monthly, "ann"), usedOf(s, r, daily, "ann"); month != 100 || day != 0 {
			s.Errorf("after Reset(daily), %d are used in the month and %d in the day, want 100 and 0", month, day)
		}
	})
}
