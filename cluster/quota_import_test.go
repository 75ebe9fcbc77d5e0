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
	"github.com/shoal-dev/shoal/internal/testutil/operator"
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

func TestImportIsRefused(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		ctx, r, plan := s.Context(), s.StartAlone(), bucket.MustRule("api", "1000/month calendar")
		if err := r.ImportQuota(ctx, plan, "acme", -1, time.Now()); !errors.Is(err, bucket.ErrBadCost) {
			s.Errorf("ImportQuota(-1) = %v, want ErrBadCost", err)
		}
		if err := errors.Join(r.Block(ctx, plan, "acme", time.Hour), r.ImportQuota(ctx, plan, "acme", 700, time.Now())); !errorMatches(err, "blocked for 1h") {
			s.Errorf("ImportQuota(a blocked key) = %v, want an error that names the block", err)
		}
		wantQuota(s, r, plan, "acme", 0, date(2, 1))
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
