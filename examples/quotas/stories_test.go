package main

// These stories test Shoal itself, with this service's export. They need Shoal's simulator, so leave this
// file out of your copy.

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/internal/testutil/size"
	"github.com/shoal-dev/shoal/test/sim"
)

// books is the database that the exports of all replicas write to.
type books struct{ *memoryStore }

func newBooks() books { return books{newMemoryStore()} }

// export lets a replica export one customer, and reports whether that has stored a notice.
func (b books) export(s *sim.Cluster, r *sim.Replica, quota *bucket.Rule, id string) (isNewNotice bool) {
	s.Helper()
	b.customers = map[string]customer{id: {id, "own"}}
	replica, notices := &service{r.Node, b, map[string]plan{"own": {quota: quota}}}, len(b.notices)
	setup.Must(s, replica.exportAll(s.Context()))
	return len(b.notices) > notices
}

// totals returns the usage of each customer in all periods.
func (b books) totals() map[string]int64 {
	totals := map[string]int64{}
	for p, used := range b.usage {
		totals[p.customer] += used
	}
	return totals
}

func wantQuota(s *sim.Cluster, r *sim.Replica, plan *bucket.Rule, customer string, used int64, end time.Time) {
	s.Helper()
	if got, err := r.Quota(s.Context(), plan, customer); got.Used != used || got.End != end || err != nil {
		s.Errorf("%s: Quota(%s, %q) = %+v, %v; want %d used until %v", r.Name(), plan.Text(), customer, got, err, used, end)
	}
}

func mustImport(s *sim.Cluster, r *sim.Replica, plan *bucket.Rule, customer string, used int64, asOf time.Time) {
	s.Helper()
	setup.Must(s, r.ImportQuota(s.Context(), plan, customer, used, asOf))
}

// A limit gets calendar while a key has used 500 tokens. They are exported once, in the period into which a
// request or an import moves them. A key that stays idle, or stays denied under its former limit, shows none.
func TestExportAfterAChangeOfTheAlgorithm(t *testing.T) {
	for _, former := range []string{"month", "month fixed", "month fixed aligned", "month sliding", "month log", "month leaky"} {
		for _, count := range []int64{0, 100, 1000} {
			t.Run(fmt.Sprint(former, " to ", count), func(t *testing.T) {
				sim.Run(t, func(s *sim.Cluster) {
					time.Sleep(24 * bucket.Day)
					r, books := s.StartAlone(), newBooks()
					plan := bucket.MustRule("api", fmt.Sprint("quota = ", count, "/month calendar"))
					want := map[string]int64{"idle": 0, "busy": 0, "imported": 500}
					export := func() {
						for customer := range want {
							books.export(s, r, plan, customer)
						}
					}
					for customer := range want {
						r.MustTake(bucket.MustRule("api", "quota = 1000/"+former), customer, 500)
						wantQuota(s, r, plan, customer, 0, firstOf(time.February))
					}
					if r.MustTake(plan, "busy", 1).Allowed {
						want["busy"] = 501
					}
					mustImport(s, r, plan, "imported", 200, time.Now())
					export()
					r.Clock.Suspend(8 * bucket.Day)
					time.Sleep(sim.SettlePeriod)
					export()
					if got := books.totals(); !maps.Equal(got, want) {
						s.Errorf("the exports add up to %v, want %v", got, want)
					}
				})
			})
		}
	}
}

// For four months, tenants with their own billing days change plans and algorithms, overdraw their quotas, and
// get overrides and imports. The replicas' clocks differ by seconds, and the job runs after each step, often at a
// tenant's midnight.
func TestMonthsOfExportsAndNotices(t *testing.T) {
	sim.Long(t)
	for seed := range uint64(size.Of(1, 3, 100)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			sim.Run(t, func(c *sim.Cluster) {
				c.Random = rand.New(rand.NewPCG(seed, 0))
				s := startBillingStory(c)
				for s.now().Before(firstOf(time.May)) && !s.Failed() {
					s.passTime()
					for _, tenant := range s.tenants {
						s.act(tenant)
						s.runJob(tenant)
					}
				}
				s.checkTotals()
			})
		})
	}
}

type billingStory struct {
	*sim.Cluster
	books   books
	tenants []*tenant
	skipped time.Duration // by all clocks
}

// tenant has a model of the quota that doesn't depend on the code under test.
type tenant struct {
	name, calendar string
	end            time.Time // of the current period, in the tenant's zone
	count          int64     // of the plan
	countedUnder   int64
	used, total    int64 // in this period with its debt; in all
	notified       map[int64]bool
}

func startBillingStory(c *sim.Cluster) *billingStory {
	s := &billingStory{Cluster: c, books: newBooks()}
	for _, r := range s.Start(3) {
		// A node ignores a tiny step, and would then disagree with its clock about midnight.
		r.Clock.Step((s.Between(0, 4*time.Second) - 2*time.Second).Round(250 * time.Millisecond))
	}
	s.Settle()
	time.Sleep(5 * time.Second)
	for i, name := range []string{"UTC", "UTC", "Europe/Berlin", "America/New_York", "Asia/Kathmandu", "Pacific/Auckland"} {
		zone, err := time.LoadLocation(name)
		if err != nil {
			s.Fatal(err)
		}
		day := 2 + s.Random.IntN(27)
		s.tenants = append(s.tenants, &tenant{
			name: fmt.Sprint("tenant ", i), calendar: fmt.Sprint("month calendar from ", day, " in ", name),
			end: time.Date(2000, time.January, day, 0, 0, 0, 0, zone), count: 1000, notified: map[int64]bool{},
		})
	}
	return s
}

func (s *billingStory) now() time.Time { return time.Now().Add(s.skipped) }

// passTime skips some days, or stops at the next end of a period, where the replicas disagree about the date.
func (s *billingStory) passTime() {
	next := s.now().Add(s.Between(time.Hour, 5*bucket.Day))
	for _, t := range s.tenants {
		if t.end.After(s.now().Add(time.Minute)) && t.end.Before(next.Add(time.Minute)) {
			next = t.end
		}
	}
	skip := next.Sub(s.now()) - sim.SettlePeriod
	s.skipped += skip
	for _, r := range s.Replicas {
		r.Clock.Suspend(skip)
	}
	time.Sleep(sim.SettlePeriod)
}

func (t *tenant) plan() *bucket.Rule {
	return bucket.MustRule(fmt.Sprint("api@", t.count), fmt.Sprint("1000000/second; quota = ", t.count, "/", t.calendar))
}

// act lets the tenant's period end if its owner's clock says so, and takes a random step.
func (s *billingStory) act(t *tenant) {
	for _, r := range s.Replicas {
		if isOwner := r.Locate(t.plan(), t.name).Assigned == r.Name(); isOwner && !r.Clock.Wall().Before(t.end) {
			t.end, t.used, t.notified = t.end.AddDate(0, 1, 0), max(0, t.used-t.countedUnder), map[int64]bool{}
		}
	}
	switch s.Random.IntN(10) {
	case 0, 1:
		t.count = []int64{100, 1000, 1200, 100_000}[s.Random.IntN(4)]
	case 2:
		s.changeOverride(t)
	case 3:
		s.requestUnderAnotherAlgorithm(t)
	case 4:
		s.importUsage(t)
	default:
		s.request(t)
	}
}

func (s *billingStory) changeOverride(t *tenant) {
	o := cluster.Override{Rule: "api", Key: t.name, Until: s.now().Add(s.Between(bucket.Day, 20*bucket.Day)), By: "ann"}
	o.Change = fmt.Sprint("quota = ", []int64{0, 500, 5000}[s.Random.IntN(3)], "/month calendar")
	if _, err := s.Any().Override(s.Context(), o); err != nil {
		s.Fatal(err)
	}
}

func (s *billingStory) countInForce(t *tenant) int64 {
	return s.Any().InForce(t.plan(), t.name).Limits()[1].Count
}

// requestUnderAnotherAlgorithm leaves the tenant's bucket without a period, until an import moves its whole
// usage into the current one. A tenant who has an override, or may exceed that plan, makes no request.
func (s *billingStory) requestUnderAnotherAlgorithm(t *tenant) {
	algorithm := []string{"", "fixed", "fixed aligned", "sliding"}[s.Random.IntN(4)]
	r, plan := s.Any(), bucket.MustRule("api@former", "quota = 1000/month "+algorithm)
	if hasOverride := r.InForce(plan, t.name) != plan; hasOverride || t.used > 500 {
		return
	}
	cost := 1 + s.Random.Int64N(500)
	if d := r.MustTake(plan, t.name, cost); !d.Allowed || d.Degraded {
		s.Fatalf("Take(%s, %d) = %+v, want the owner to allow it", plan.Text(), cost, d)
	}
	wantQuota(s.Cluster, r, t.plan(), t.name, 0, t.end.UTC())
	mustImport(s.Cluster, r, t.plan(), t.name, 1, t.end.Add(-time.Second))
	t.used, t.total = t.used+cost, t.total+cost
	t.countedUnder = max(s.countInForce(t), t.used)
}

func (s *billingStory) importUsage(t *tenant) {
	used := s.Random.Int64N(1500)
	mustImport(s.Cluster, s.Any(), t.plan(), t.name, used, t.end.Add(-time.Second))
	if used > t.used {
		t.countedUnder, t.used, t.total = max(s.countInForce(t), used), used, t.total+used-t.used
	}
}

// request takes a token, and settles a cost that may overdraw the quota.
func (s *billingStory) request(t *tenant) {
	r, count := s.Any(), s.countInForce(t)
	d := r.MustTake(t.plan(), t.name, 1)
	if !d.Allowed {
		return
	}
	cost := 1 + s.Random.Int64N(count*2/3)
	if _, err := r.Settle(s.Context(), d.Receipt, cost); err != nil || d.Degraded {
		s.Fatalf("Settle(%+v) = %v, want the owner's decision and no error", d, err)
	}
	t.countedUnder, t.used, t.total = count, t.used+cost, t.total+cost
}

func (s *billingStory) runJob(t *tenant) {
	r := s.Any()
	isSent := s.books.export(s.Cluster, r, t.plan(), t.name)
	used, count := min(t.used, t.countedUnder), s.countInForce(t)
	wantQuota(s.Cluster, r, t.plan(), t.name, used, t.end.UTC())
	isDue := used > 0 && used*5 >= count*4 && !t.notified[count]
	t.notified[count] = t.notified[count] || isDue
	if isSent != isDue {
		s.Errorf("the export of %+v has stored a notice: %t, want %t", t, isSent, isDue)
	}
}

// checkTotals expects each token in exactly one row, unless it is still owed.
func (s *billingStory) checkTotals() {
	exported := s.books.totals()
	for _, t := range s.tenants {
		if want := t.total - max(0, t.used-t.countedUnder); exported[t.name] != want {
			s.Errorf("%d tokens of %+v are exported, want %d", exported[t.name], t, want)
		}
	}
}

// Customers move from a monthly plan to a daily one and back, through a deploy and a restart of all
// replicas. Each quota keeps its own exact count, and the import and the notice find the right one.
func TestMonthlyPlanToDailyAndBack(t *testing.T) {
	sim.Long(t)
	monthly := bucket.MustRule("api@monthly", "5000/second; quota = 1000/month calendar")
	daily := bucket.MustRule("api@daily", "5000/second; quota = 100/day calendar")
	sim.Run(t, func(c *sim.Cluster) {
		time.Sleep(20 * bucket.Day) // simulated time begins on 1 January
		s := startPlanStory(c, monthly)
		s.importUsage(monthly, 600)
		s.take(monthly, 199)
		s.wantUsed(monthly, 799)
		s.wantUsed(daily, 0)
		s.wantNotice(monthly, false)

		s.Deploy(s.snapshots)
		s.wantNotice(daily, false)
		s.importUsage(daily, 50)
		s.take(daily, 29)
		s.wantNotice(daily, false)

		s.restartAll(time.Hour)
		s.wantUsed(monthly, 799)
		s.wantUsed(daily, 79)
		s.take(daily, 1)
		s.wantNotice(daily, true)
		s.wantNotice(daily, false)

		s.Deploy(s.snapshots)
		s.importUsage(monthly, 900)
		s.take(monthly, 100)
		s.wantUsed(monthly, 1000)
		s.wantUsed(daily, 80)

		s.restartAll(bucket.Day)
		s.wantUsed(monthly, 1000)
		s.wantUsed(daily, 0)

		s.restartAll(10 * bucket.Day) // until 1 February, when the next notice may be sent
		s.take(daily, 100)
		s.take(monthly, 799)
		s.wantNotice(monthly, false)
		s.take(monthly, 1)
		s.wantNotice(monthly, true)
	})
}

// planStory is three replicas with snapshots. Each step applies to all customers, on random replicas.
type planStory struct {
	*sim.Cluster
	snapshots sim.Option
	customers []string
	books     books
}

// startPlanStory starts the replicas, and chooses a customer whose key each one owns at first.
func startPlanStory(c *sim.Cluster, rule *bucket.Rule) *planStory {
	dir := c.TempDir()
	s := &planStory{Cluster: c, books: newBooks(), snapshots: func(config *cluster.Config) {
		config.Snapshots = cluster.Dir(dir)
		config.Secret, config.Insecure = []byte("6f1c0d7be25a48f39c84e7d1b05a2f63"), false
	}}
	s.Start(3, s.snapshots)
	s.Settle()
	for _, r := range s.Replicas {
		s.customers = append(s.customers, r.KeyOf(rule, 0))
	}
	return s
}

// restartAll stops all replicas at once, and starts new ones after the downtime.
func (s *planStory) restartAll(downtime time.Duration) {
	s.LeaveAtOnce(s.Replicas)
	time.Sleep(downtime)
	s.StartAnew(3, s.snapshots)
	s.Settle()
}

func (s *planStory) take(plan *bucket.Rule, tokens int64) {
	s.Helper()
	for _, customer := range s.customers {
		if d := s.Any().MustTake(plan, customer, tokens); !d.Allowed || d.Degraded {
			s.Fatalf("Take(%s, %q, %d) = %+v, want allowed by the owner", plan.FullName(), customer, tokens, d)
		}
	}
}

func (s *planStory) importUsage(plan *bucket.Rule, used int64) {
	s.Helper()
	for _, customer := range s.customers {
		if err := s.Any().ImportQuota(s.Context(), plan, customer, used, time.Now()); err != nil {
			s.Fatalf("ImportQuota(%s, %q, %d) = %v, want nil", plan.FullName(), customer, used, err)
		}
	}
	s.wantUsed(plan, used)
}

func (s *planStory) wantUsed(plan *bucket.Rule, want int64) {
	s.Helper()
	for _, customer := range s.customers {
		usage, err := s.Any().Usage(s.Context(), plan, customer)
		if err != nil || usage.Limits[1].Used != want {
			s.Fatalf("Usage(%s, %q) = %+v, %v; want %d of the quota used", plan.FullName(), customer, usage, err, want)
		}
	}
}

func (s *planStory) wantNotice(plan *bucket.Rule, want bool) {
	s.Helper()
	for _, customer := range s.customers {
		if got := s.books.export(s.Cluster, s.Any(), plan, customer); got != want {
			s.Fatalf("the export of %q under %s has stored a notice: %t, want %t", customer, plan.FullName(), got, want)
		}
	}
}
