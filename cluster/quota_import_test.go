package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/operator"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

func mustImport(s *sim.Cluster, r *sim.Replica, plan *bucket.Rule, customer string, used int64, asOf time.Time) {
	s.Helper()
	if err := r.ImportQuota(s.Context(), plan, customer, used, asOf); err != nil {
		s.Errorf("%s: ImportQuota(%q, %d) = %v, want nil", r.Name(), customer, used, err)
	}
}

func TestImportAndTheNextPeriod(t *testing.T) {
	plan := bucket.MustRule("api", "quota = 1000/day calendar")
	for name, tt := range map[string]struct {
		before, imported int64
		override         string
		today, tomorrow  int64
	}{
		"over the quota":     {0, 5000, "mode enforce", 5000, 0},
		"the largest number": {5, math.MaxInt64, "mode enforce", math.MaxInt64, 0},
		"nothing":            {0, 0, "mode enforce", 0, 0},
		"in shadow mode":     {5, 700, "mode shadow", 700, 0},
		"with the rule off":  {5, 700, "mode off", 700, 0},
		"a lowered quota":    {500, 700, "quota = 100/day calendar", 700, 0},
		"a quota of 0":       {0, 700, "quota = 0/day calendar", 700, 0},
		"all of a debt":      {1300, 1300, "mode enforce", 1000, 300},
		"within a debt":      {1300, 1200, "mode enforce", 1000, 300},
		"beyond a debt":      {1300, 1500, "mode enforce", 1500, 0},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				time.Sleep(bucket.Day - 2*time.Minute)
				r, asOf := s.StartAlone(), time.Now()
				_, err := r.Adjust(s.Context(), plan, "acme", tt.before)
				if err := errors.Join(err, operator.Change(r.Node, plan, tt.override)); err != nil {
					s.Fatal(err)
				}
				mustImport(s, r, plan, "acme", tt.imported, asOf)
				wantQuota(s, r, plan, "acme", tt.today, date(1, 2))
				time.Sleep(2 * time.Minute)
				if err := r.ImportQuota(s.Context(), plan, "acme", tt.imported, asOf); !errorMatches(err, "lasts from 2000-01-02T00:00:00Z to 2000-01-03") {
					s.Errorf("ImportQuota() on the next day = %v, want an error that names the period", err)
				}
				wantQuota(s, r, plan, "acme", tt.tomorrow, date(1, 3))
			})
		})
	}
}

func TestImportOfABlockedKey(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		ctx, r, plan := s.Context(), s.StartAlone(), bucket.MustRule("api", "1000/month calendar")
		setup.Must(s, r.Block(ctx, plan, "acme", time.Hour))
		mustImport(s, r, plan, "acme", 700, time.Now())
		wantQuota(s, r, plan, "acme", 700, date(2, 1))
		if d := r.MustTake(plan, "acme", 1); d.Reason != bucket.ByBlock {
			s.Errorf("Take() after the import = %+v, want a denial by the block", d)
		}
	})
}

func TestImportIsRefused(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		ctx, r, plan := s.Context(), s.StartAlone(), bucket.MustRule("api", "quota = 1000/month calendar")
		r.MustTake(plan, "acme", 5)
		time.Sleep(time.Until(date(1, 20)))
		for _, tt := range []struct {
			plan *bucket.Rule
			used int64
			asOf time.Time
			want error
		}{
			{plan, -1, time.Now(), bucket.ErrBadCost},
			{plan, 700, time.Time{}, cluster.ErrWrongPeriod},
			{plan, 0, date(2, 1), cluster.ErrWrongPeriod},
			{plan, 700, date(1, 1).Add(-time.Nanosecond), cluster.ErrWrongPeriod},
			// The import would move the bucket into the period that began on the new billing day.
			{bucket.MustRule("api", "quota = 1000/month calendar from 17"), 700, date(1, 16), cluster.ErrWrongPeriod},
		} {
			if err := r.ImportQuota(ctx, tt.plan, "acme", tt.used, tt.asOf); !errors.Is(err, tt.want) {
				s.Errorf("ImportQuota(%s, %d, %v) = %v, want %v", tt.plan.Text(), tt.used, tt.asOf, err, tt.want)
			}
			wantQuota(s, r, plan, "acme", 5, date(2, 1))
		}
	})
}

// Imports for January begin all through its last two seconds, by the owner's clock. None counts in February,
// however late it reaches the owner, and whatever the importer's clock says.
func TestImportInTheLastSecond(t *testing.T) {
	plan := bucket.MustRule("api", "quota = 1000/month calendar")
	const interval, customers = 50 * time.Millisecond, 40
	for name, tt := range map[string]struct {
		ownerAhead, importerAhead, delay, pause time.Duration
		minImported                             int
	}{
		"no fault":                 {minImported: customers},
		"the importer is ahead":    {importerAhead: 3 * time.Hour, minImported: customers},
		"the importer is behind":   {importerAhead: -3 * time.Hour, minImported: customers},
		"the owner is ahead":       {ownerAhead: 10 * time.Minute, minImported: customers},
		"the owner is behind":      {ownerAhead: -10 * time.Minute, minImported: customers},
		"a slow owner":             {delay: 110 * time.Millisecond, minImported: customers / 2},
		"a slow owner that's late": {delay: 400 * time.Millisecond, ownerAhead: -time.Minute, minImported: 1},
		"a frozen owner":           {pause: 600 * time.Millisecond, importerAhead: -time.Minute, minImported: customers / 2},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				midnight := date(2, 1).Add(-tt.ownerAhead)
				time.Sleep(time.Until(midnight) - 20*time.Second)
				replicas := s.Start(2)
				owner, importer := replicas[0], replicas[1]
				owner.Clock.Step(tt.ownerAhead)
				importer.Clock.Step(tt.importerAhead)
				s.Settle()
				keys, errs := make([]string, customers), make([]error, customers)
				var imports sync.WaitGroup
				for i := range keys {
					keys[i] = owner.KeyOf(plan, i)
					imports.Go(func() {
						time.Sleep(time.Until(midnight) - time.Duration(i+1)*interval)
						errs[i] = importer.ImportQuota(s.Context(), plan, keys[i], 700, date(1, 31))
						// What has succeeded counts in January, unless that is over by now.
						if q, err := owner.Quota(s.Context(), plan, keys[i]); errs[i] == nil && err == nil && q.End == date(2, 1) && q.Used != 700 {
							s.Errorf("Quota() after import %d = %+v, want 700 used", i, q)
						}
					})
				}
				time.Sleep(time.Until(midnight) - time.Second)
				owner.Host.SetDelay(tt.delay)
				if tt.pause > 0 {
					time.Sleep(time.Until(midnight) - tt.pause/2)
					owner.Pause()
					time.Sleep(tt.pause)
					owner.Resume()
				}
				imports.Wait()
				s.Calm()
				time.Sleep(time.Second)
				imported := 0
				for i, err := range errs {
					wantQuota(s, importer, plan, keys[i], 0, date(3, 1))
					if err == nil {
						imported++
					} else if !errors.Is(err, cluster.ErrWrongPeriod) && !errors.Is(err, bucket.ErrNoOwner) {
						s.Errorf("import %d = %v, want nil, ErrWrongPeriod or ErrNoOwner", i, err)
					}
				}
				if imported < tt.minImported {
					s.Errorf("%d of %d imports have succeeded, want at least %d", imported, customers, tt.minImported)
				}
			})
		})
	}
}

// Both sides of a split import the same counts, which the merge must not add up. It still adds up the
// requests under another rule, whose usage a job exports all the time.
func TestQuotasThroughASplit(t *testing.T) {
	imported, exported := bucket.MustRule("imported", "1000/month calendar"), bucket.MustRule("exported", "1000/month calendar")
	const customers = 24
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		sides := [][]*sim.Replica{s.Replicas[:1], s.Replicas[1:]}
		s.Net.Partition(sim.Hosts(sides[0]), sim.Hosts(sides[1]))
		var jobs sync.WaitGroup
		for i := range customers {
			for _, side := range sides {
				jobs.Go(func() {
					// Some reads meet a silent owner, and are repeated at the next one.
					for began := time.Now(); time.Since(began) < 10*time.Second; time.Sleep(10 * time.Millisecond) {
						if _, err := side[0].Quota(s.Context(), exported, fmt.Sprint(i)); err == nil {
							break
						}
					}
					importUntilDone(s.Context(), side[0], imported, fmt.Sprint(i))
				})
			}
		}
		jobs.Wait()
		for _, side := range sides {
			s.SettleWithin(time.Minute, side...)
			for i := range customers {
				wantQuota(s, side[0], imported, fmt.Sprint(i), 400, date(2, 1))
				side[0].MustTake(exported, fmt.Sprint(i), 100)
			}
		}
		s.Calm()
		s.SettleWithin(time.Minute, s.Replicas...)
		time.Sleep(5 * time.Second) // until the owners have all siblings
		for i := range customers {
			wantQuota(s, s.Any(), imported, fmt.Sprint(i), 400, date(2, 1))
			wantQuota(s, s.Any(), exported, fmt.Sprint(i), 200, date(2, 1))
		}
	})
}

// All replicas import at once, while callers wait for the rate. Each of those counts before or after the import.
func TestImportBesideWaitingCallers(t *testing.T) {
	plan := bucket.MustRule("api", "10/second burst 1; quota = 1000/month calendar")
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		const waiters = 30
		key := s.Replicas[0].KeyOf(plan, 0)
		var callers sync.WaitGroup
		for i := range waiters {
			callers.Go(func() {
				if _, err := s.Replicas[i%3].Wait(s.Context(), plan, key, 1); err != nil {
					s.Error(err)
				}
			})
		}
		time.Sleep(time.Second + 20*time.Millisecond) // between two turns
		before, err := s.Any().Quota(s.Context(), plan, key)
		if err != nil || before.Used > waiters/2 {
			s.Fatalf("Quota() = %+v, %v; want most callers to wait", before, err)
		}
		for _, r := range s.Replicas[1:] { // they read the usage at the same moment
			callers.Go(func() { mustImport(s, r, plan, key, 700, time.Now()) })
		}
		callers.Wait()
		wantQuota(s, s.Any(), plan, key, 700+waiters-before.Used, date(2, 1))
	})
}

// Three replicas import the same counts, each until it succeeds, and a fault strikes at any step of that. A count
// may be lost with its owner, so they run the import once more.
func TestImportThroughFaults(t *testing.T) {
	sim.Long(t)
	plan := bucket.MustRule("api", "10/minute; quota = 1000/month calendar")
	faults := map[string]func(s *sim.Cluster, r *sim.Replica){
		"none":  func(*sim.Cluster, *sim.Replica) {},
		"crash": func(s *sim.Cluster, r *sim.Replica) { s.Crash(r) },
		"leave": func(s *sim.Cluster, r *sim.Replica) { s.Leave(r) },
		"hiccup": func(_ *sim.Cluster, r *sim.Replica) {
			r.Host.Pause()
			time.Sleep(2 * sim.RequestTimeout)
			r.Host.Resume()
		},
		"split": func(s *sim.Cluster, r *sim.Replica) {
			s.Net.Partition(sim.Hosts([]*sim.Replica{r}), sim.Hosts(s.Others(r)))
			time.Sleep(time.Minute)
			s.Calm()
		},
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				time.Sleep(bucket.Day)
				replicas := s.Start(3)
				s.Settle()
				const customers = 120
				var imports sync.WaitGroup
				for i := range customers {
					for j, r := range replicas {
						imports.Go(func() {
							// Some replicas ask together, and some one after the other.
							time.Sleep(time.Duration(i/2+i%2*j*4) * sim.Latency / 4)
							importUntilDone(s.Context(), r, plan, fmt.Sprint(i))
						})
					}
				}
				time.Sleep(10 * sim.Latency)
				fault(s, replicas[0])
				imports.Wait()
				s.Settle()
				time.Sleep(time.Minute) // for reports and merges
				for i := range customers {
					mustImport(s, s.Any(), plan, fmt.Sprint(i), 400, time.Now())
					wantQuota(s, s.Any(), plan, fmt.Sprint(i), 400, date(2, 1))
				}
			})
		})
	}
}

func importUntilDone(ctx context.Context, r *sim.Replica, plan *bucket.Rule, customer string) {
	for range 30 {
		if r.ImportQuota(ctx, plan, customer, 400, time.Now()) == nil {
			return
		}
		time.Sleep(time.Second)
	}
}
