package cluster_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/operator"
	"github.com/shoal-dev/shoal/test/sim"
)

// In these tests, callers of Wait queue for one key under two versions of a limit.

func evenRate(count float64) string { return fmt.Sprint(count, "/second burst 1") }

// As in a deploy or a reload, both groups get turns, and together they keep the higher limit.
func TestVersionsOfALimitShareTheLine(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		lower := startWorkers(s, s.Replicas[0], 4, bucket.MustRule("api", evenRate(20)), "acme", 1)
		higher := startWorkers(s, s.Replicas[1], 4, bucket.MustRule("api", evenRate(25)), "acme", 1)
		if turns := turnsWithin(10*time.Second, lower, higher); turns < 200 || turns > 251 || lower.Len() < 50 {
			s.Errorf("%d turns in 10 s, %d of them under the lower limit; want 200 to 251, and at least 50", turns, lower.Len())
		}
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
