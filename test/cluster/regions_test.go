package cluster_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/sim"
)

// startRegions starts three replicas in each of three regions. roundTrips has those between the
// regions.
func startRegions(s *sim.Cluster, timeout time.Duration, roundTrips [3]time.Duration) {
	const replicas = 9
	for a := range replicas {
		for b := range a {
			if a%3 != b%3 {
				s.Net.SetDistance(s.Host(a+1), s.Host(b+1), roundTrips[(a+b)%3]/2)
			}
		}
	}
	for i := range replicas {
		s.Start(1, func(c *cluster.Config) { c.Zone, c.RequestTimeout = fmt.Sprint("region-", i%3), timeout })
	}
	s.SettleWithin(time.Minute, s.Replicas...)
}

var continents = [3]time.Duration{80 * time.Millisecond, 110 * time.Millisecond, 150 * time.Millisecond}

func TestOneLimitForThreeRegions(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		startRegions(s, 500*time.Millisecond, continents)
		rule := bucket.MustRule("api", "1000/day; slack 100")
		for i := range 200 {
			began := time.Now()
			if d := s.Replicas[i%9].MustTake(rule, "with room", 1); !d.Allowed || time.Since(began) > 0 {
				t.Errorf("request %d has waited for %v: %+v", i, time.Since(began), d)
			}
			time.Sleep(100 * time.Millisecond)
		}
		var burst sync.WaitGroup
		var passed atomic.Int64
		for i := range 3600 {
			burst.Go(func() {
				if s.Replicas[i%9].MustTake(rule, "burst", 1).Allowed {
					passed.Add(1)
				}
			})
			time.Sleep(10 * time.Microsecond)
		}
		burst.Wait()
		t.Logf("%d requests of the burst pass", passed.Load())
		if passed.Load() < 900 || passed.Load() > 1100 {
			t.Fail()
		}
	})
}

func TestLogSaysWhetherTheTimeoutFits(t *testing.T) {
	sim.Long(t)
	for timeout, fits := range map[time.Duration]bool{50 * time.Millisecond: false, sim.RequestTimeout: false, 500 * time.Millisecond: true} {
		t.Run(timeout.String(), func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				startRegions(s, timeout, continents)
				rule, hasWarned := bucket.MustRule("api", "1000/second"), false
				for i := range 900 {
					s.Replicas[i%9].MustTake(rule, fmt.Sprint(i/9), 1)
				}
				for _, r := range s.Replicas {
					hasWarned = hasWarned || r.Log.Has("Config.RequestTimeout")
				}
				if hasWarned == fits {
					t.Errorf("a log names the setting: %v", hasWarned)
				}
			})
		})
	}
}

func TestDistantReplicasAreNotTakenForDead(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		const far = 280 * time.Millisecond
		startRegions(s, 3*far, [3]time.Duration{far, far, far})
		s.Net.SetLoss(0.05)
		// Lost packets raise a score to 3 for a moment, so only the average says whether the probes
		// fit.
		var sum, samples float64
		for range 120 {
			time.Sleep(time.Second)
			for _, r := range s.Replicas {
				sum += float64(r.Status().GossipHealth)
				samples++
			}
		}
		if average := sum / samples; average > 0.25 {
			t.Errorf("the average score of gossip is %.2f, want at most 0.25", average)
		}
		for _, r := range s.Replicas {
			if r.Log.Has("lost a replica") {
				t.Errorf("%s has lost a replica", r.Name())
			}
		}
	})
}
