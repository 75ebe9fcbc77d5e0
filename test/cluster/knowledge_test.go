package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// While the owner is silent, no failure policy decides about a key that is known as used up or
// blocked.
func TestWhatIsKnownIsUsed(t *testing.T) {
	sim.Long(t)
	const owner, standby, worker = 0, 1, 2
	for name, tt := range map[string]struct {
		requester, silent int
		wasDenied         bool
	}{
		"the requester's copy": {standby, owner, false},
		"the standby's copy":   {worker, owner, false},
		"the last denial":      {worker, worker, true},
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 2, func(s *sim.Cluster) {
				s.Start(1, asksOnly)
				s.Settle()
				requester, reasons := s.Replicas[tt.requester], useUpAndBlock(s, s.Replicas[owner])
				if tt.wasDenied {
					for req := range reasons {
						requester.MustTake(req.rule, req.key, 1)
					}
				}
				time.Sleep(2 * sim.DenialTTL)
				hush(s, s.Replicas[tt.silent])
				for req, reason := range reasons {
					if d := requester.MustTake(req.rule, req.key, 1); d.Allowed || !d.Degraded || d.Reason != reason {
						s.Errorf("%v: got %+v, want a degraded denial with the reason %v", req.rule, d, reason)
					}
				}
			})
		})
	}
}

// The look of TakeAll shows a penalty before it begins. The owner must still get the request that
// begins it.
func TestLookSparesNoPenalty(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		rule, other := bucket.MustRule("login", "1/second; penalty 2/hour fixed"), bucket.MustRule("all", "100/second")
		for i, requester := range s.Replicas {
			key := s.Replicas[0].KeyOf(rule, i)
			for range 3 {
				if _, err := requester.TakeAll(s.Context(), []bucket.Charge{{Rule: rule, Key: key, Tokens: 1}, {Rule: other, Key: "all", Tokens: 1}}); err != nil {
					s.Fatal(err)
				}
			}
			time.Sleep(2 * time.Second)
			if d := requester.MustTake(rule, key, 1); d.Reason != bucket.ByPenalty {
				s.Errorf("replica %d: got %+v, want a penalty", i, d)
			}
		}
	})
}

// useUpAndBlock returns a used-up and a blocked key for each algorithm and failure policy.
func useUpAndBlock(s *sim.Cluster, owner *sim.Replica) map[loadRequest]bucket.Reason {
	reasons := map[loadRequest]bucket.Reason{}
	for _, quota := range everyQuota {
		for _, policy := range []string{"", "; policy allow", "; policy deny"} {
			rule := bucket.MustRule(fmt.Sprint("quota ", len(reasons)), quota+policy)
			usedUp, blocked := owner.KeyOf(rule, 0), owner.KeyOf(rule, 1)
			owner.MustTake(rule, usedUp, 1000)
			setup.Must(s, owner.Block(s.Context(), rule, blocked, time.Hour))
			reasons[loadRequest{rule, usedUp}], reasons[loadRequest{rule, blocked}] = bucket.ByLimit, bucket.ByBlock
		}
	}
	return reasons
}
