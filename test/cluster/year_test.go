//go:build nightly

package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// subscriber is a row of a simple ledger.
type subscriber struct {
	name       string
	quota      int64
	billingDay int
	used       int64
	periodEnd  time.Time
}

// renew begins a new billing period if the last one is over.
func (c *subscriber) renew(now time.Time) {
	for month := time.January; !c.periodEnd.After(now); month++ {
		lastDay := time.Date(2000, month+1, 0, 0, 0, 0, 0, time.UTC).Day()
		c.used, c.periodEnd = 0, time.Date(2000, month, min(c.billingDay, lastDay), 0, 0, 0, 0, time.UTC)
	}
}

// A year of 1,000 customers with billing days and plan changes in both directions. Every 19 days
// three replicas start from their snapshots, serve requests, go through a deploy or a crash, and
// run past midnight. In between nothing runs, which costs no processor time. Each decision and each
// Usage must agree with the ledger.
func TestAYearOfQuotas(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		quotas, storage := []int64{100, 1000, 100_000}, saved(newDisk())
		customers := make([]subscriber, 1000)
		for i := range customers {
			customers[i] = subscriber{name: fmt.Sprint("customer ", i), quota: quotas[i%3], billingDay: 1 + i%31}
		}
		var rules bucket.Cache
		ruleOf := func(c *subscriber) *bucket.Rule {
			rule, err := rules.Rule("api", fmt.Sprintf("%d/month calendar from %d", c.quota, c.billingDay))
			setup.Must(t, err)
			return rule
		}
		overQuota := 0
		serve := func() {
			for i := range customers {
				c := &customers[i]
				c.renew(time.Now())
				if s.Random.IntN(4) == 0 {
					c.quota = quotas[s.Random.IntN(3)]
				}
				cost := 1 + s.Random.Int64N(c.quota/2)
				d := s.Any().MustTake(ruleOf(c), c.name, cost)
				if d.Allowed != (c.used+cost <= c.quota) || d.Degraded {
					t.Fatalf("%v: Take(%d tokens) for %+v = %+v, want the owner's decision with Allowed = %t", time.Now(), cost, *c, d, c.used+cost <= c.quota)
				}
				if d.Allowed {
					c.used += cost
				}
			}
		}
		audit := func() {
			for i := range customers {
				c := &customers[i]
				c.renew(time.Now())
				u := mustUsage(s, s.Any(), ruleOf(c), c.name).Limits[0]
				isResetRight := c.used == 0 || (time.Until(c.periodEnd)-u.ResetAfter).Abs() < time.Second
				if u.Used != c.used || u.Remaining != max(0, c.quota-c.used) || u.Debt != 0 || !isResetRight {
					t.Fatalf("%v: %+v, but the ledger has %+v", time.Now(), u, *c)
				}
				if c.used > c.quota {
					overQuota++
				}
			}
		}

		midnight := time.Now() // simulated time begins at midnight
		for round := range 20 {
			midnight = midnight.Add(19 * bucket.Day)
			time.Sleep(time.Until(midnight) - time.Minute)
			s.StartAnew(3, storage)
			s.Settle()
			time.Sleep(maxSaveDelay)
			serve()
			switch round % 4 {
			case 1: // a deploy
				s.Deploy(storage)
			case 3: // a crash, after the last charges were copied
				time.Sleep(time.Second)
				s.Kill(s.Any())
				s.Settle()
			}
			audit()
			time.Sleep(time.Until(midnight) + 10*time.Millisecond) // a bucket that has moved is late by its time on the way
			audit()
			serve()
			s.LeaveAtOnce(s.Replicas)
		}
		if overQuota == 0 {
			t.Error("no customer has moved to a plan below the usage")
		}
	})
}
