package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// runWorker runs a test with a worker, which has no buckets and so knows only what owners have told
// it.
func runWorker(t *testing.T, test func(s *sim.Cluster, worker *sim.Replica, cutOff func())) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		owners := sim.Hosts(s.Replicas)
		workers := s.Start(1, asksOnly)
		s.Settle()
		test(s, workers[0], func() { s.Net.Partition(owners, sim.Hosts(workers)) })
	})
}

// Requests are so rare that no earlier decision warns TakeAll of the outage.
func TestRareRefusalsInAnOutageCostNothing(t *testing.T) {
	runWorker(t, func(s *sim.Cluster, worker *sim.Replica, cutOff func()) {
		const customers = 4
		quota, rate := bucket.MustRule("quota", "300/day fixed"), bucket.MustRule("rate", "6/day; policy deny")
		cutOff()
		for i := range customers {
			time.Sleep(11 * time.Second)
			key := fmt.Sprint(i)
			ds, err := worker.TakeAll(s.T.Context(), []bucket.Charge{{Rule: quota, Key: key, Tokens: 1}, {Rule: rate, Key: key, Tokens: 1}})
			if err != nil || ds[1].Allowed {
				s.T.Fatalf("got %+v and %v, want a denial", ds, err)
			}
		}
		s.Calm()
		time.Sleep(40 * time.Second)
		for i := range customers {
			if left := worker.Left(quota, fmt.Sprint(i)); left != 300 {
				s.T.Errorf("customer %d has %d of 300 tokens", i, left)
			}
		}
	})
}
