package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// runWorker runs a test with a worker, which has no buckets and so knows only what owners have told it.
func runWorker(t *testing.T, test func(s *sim.Cluster, worker *sim.Replica, cutOff func())) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		owners := sim.Hosts(s.Replicas)
		workers := s.Start(1, asksOnly)
		s.Settle()
		test(s, workers[0], func() { s.Net.Partition(owners, sim.Hosts(workers)) })
	})
}

func TestWorkerRemembersItsOwnChanges(t *testing.T) {
	runWorker(t, func(s *sim.Cluster, worker *sim.Replica, cutOff func()) {
		ctx, rule := s.T.Context(), bucket.MustRule("api", "30/day; policy allow")
		type change func(key string) error
		block := func(d time.Duration) change {
			return func(key string) error { return worker.Block(ctx, rule, key, d) }
		}
		adjust := func(tokens int64) change {
			return func(key string) error {
				_, err := worker.Adjust(ctx, rule, key, tokens)
				return err
			}
		}
		reset := func(key string) error { return worker.Reset(ctx, rule, key) }
		keys := map[string]struct {
			changes []change
			allowed bool
		}{
			"blocked":                 {[]change{block(time.Hour)}, false},
			"blocked, refunded":       {[]change{adjust(5), block(time.Hour), adjust(-1)}, false},
			"blocked, unblocked":      {[]change{block(time.Hour), block(0)}, true},
			"blocked, reset":          {[]change{block(time.Hour), reset}, true},
			"in debt":                 {[]change{adjust(90)}, false},
			"in debt, a small refund": {[]change{adjust(90), adjust(-1)}, false},
			"in debt, a large refund": {[]change{adjust(90), adjust(-70)}, true},
			"in debt, unblocked":      {[]change{adjust(90), block(time.Hour), block(0)}, false},
			"in debt, reset":          {[]change{adjust(90), reset}, true},
		}
		for key, tt := range keys {
			for _, change := range tt.changes {
				time.Sleep(time.Millisecond)
				if err := change(key); err != nil {
					s.T.Fatal(err)
				}
			}
		}
		cutOff()
		for key, tt := range keys {
			if d := worker.MustTake(rule, key, 1); d.Allowed != tt.allowed {
				s.T.Errorf("%s: allowed is %t", key, d.Allowed)
			}
		}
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
