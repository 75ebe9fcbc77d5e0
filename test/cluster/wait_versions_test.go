package cluster_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/operator"
	"github.com/shoal-dev/shoal/test/sim"
)

// These tests follow "Changing a limit" in docs/limits.md: callers of Wait queue for one key under two
// versions of a limit.

// wantRates measures the turns a second of each group of workers. They may be off by one.
func wantRates(s *sim.Cluster, when string, want map[*workers]float64) {
	s.Helper()
	const period = 10 * time.Second
	time.Sleep(2 * time.Second) // waiting callers notice a change within a second
	for w := range want {
		w.turns.Store(0)
	}
	time.Sleep(period)
	for w, rate := range want {
		if got := float64(w.turns.Load()) / period.Seconds(); got < rate-1 || got > rate+1 {
			s.Errorf("%s, workers get %v turns a second, want %v", when, got, rate)
		}
	}
}

func evenRate(count float64) string { return fmt.Sprint(count, "/second burst 1") }

func TestOnlyHigherVersionOfALimitGetsTurns(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		lower := startWorkers(s, s.Replicas[0], 4, bucket.MustRule("api", evenRate(20)), "acme", 1)
		defer lower.stop()
		higher := startWorkers(s, s.Replicas[1], 4, bucket.MustRule("api", evenRate(25)), "acme", 1)
		defer higher.stop()
		wantRates(s, "without an override", map[*workers]float64{lower: 0, higher: 25})
	})
}

// An override lowers the count below the cost of queued calls. They pass if its burst covers that cost.
func TestOverrideWithTheBurstOfQueuedCalls(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r, old := s.StartAlone(), bucket.MustRule("api", "1000/second")
		ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
		defer cancel()
		var waiting sync.WaitGroup
		defer waiting.Wait()
		for range 8 {
			waiting.Go(func() {
				if _, err := r.Wait(ctx, old, "acme", 800); err != nil {
					s.Errorf("Wait(800) = %v, want nil", err)
				}
			})
		}
		time.Sleep(time.Second)
		if err := operator.Change(r.Node, old, "500/second burst 800"); err != nil {
			s.Error(err)
		}
	})
}

// An override gives both versions the new limit, so both get turns. Another customer keeps its limit.
func TestOverrideBeforeChangingALimit(t *testing.T) {
	sim.Long(t)
	const oldRate, otherRate = 20, 5
	for name, tt := range map[string]struct {
		oldRule, newRule, otherRule string
		overriddenKey               string
	}{
		"no plans":          {"api", "api", "search", ""},
		"a changed plan":    {"api@gold", "api@gold", "api@free", "acme"},
		"another plan":      {"api@silver", "api@gold", "api@free", "acme"},
		"limits of tenants": {"api", "api", "api", "acme"},
	} {
		for _, newRate := range []float64{25, 10} {
			t.Run(fmt.Sprint(name, " from ", oldRate, " to ", newRate), func(t *testing.T) {
				sim.RunReplicas(t, 2, func(s *sim.Cluster) {
					a, b := s.Replicas[0], s.Replicas[1]
					other := startWorkers(s, a, 4, bucket.MustRule(tt.otherRule, evenRate(otherRate)), "globex", 1)
					defer other.stop()
					before := startWorkers(s, a, 4, bucket.MustRule(tt.oldRule, evenRate(oldRate)), "acme", 1)
					defer before.stop()
					time.Sleep(time.Second)

					override := cluster.Override{Rule: "api", Key: tt.overriddenKey, AllKeys: tt.overriddenKey == "", Change: evenRate(newRate), Until: time.Now().Add(time.Hour), By: "ann"}
					if _, err := a.Override(s.Context(), override); err != nil {
						s.Fatal(err)
					}
					after := startWorkers(s, b, 4, bucket.MustRule(tt.newRule, evenRate(newRate)), "acme", 1)
					defer after.stop()
					wantRates(s, "during the override", map[*workers]float64{before: newRate / 2, after: newRate / 2, other: otherRate})

					before.stop()
					if err := operator.EndAll(a.Node); err != nil {
						s.Fatal(err)
					}
					wantRates(s, "after the override", map[*workers]float64{after: newRate, other: otherRate})
				})
			})
		}
	}
}
