package cluster_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// The owner decides if its answer comes by the deadline, also while many callers ask.
func TestOwnerDecidesOnSlowNetwork(t *testing.T) {
	sim.Long(t)
	rule := bucket.MustRule("api", "50/day")
	for _, replicas := range []int{2, 4} {
		for _, oneWay := range []time.Duration{13 * time.Millisecond, 22 * time.Millisecond} {
			t.Run(fmt.Sprint(replicas, " replicas, ", oneWay), func(t *testing.T) {
				sim.Run(t, func(s *sim.Cluster) {
					s.Net.SetLatency(oneWay)
					s.Start(replicas)
					s.Settle()
					time.Sleep(time.Second) // until all know the owners; there is no time to ask a former one first
					var requests []loadRequest
					for _, r := range s.Replicas {
						requests = append(requests, loadRequest{rule, r.KeyOf(rule, 0)}, loadRequest{rule, r.KeyOf(rule, 1)})
					}
					l := startLoad(s, 10*time.Millisecond, requests...)
					time.Sleep(time.Second)
					all := l.end()
					if bad := all.where(degraded); len(bad) > 0 {
						t.Errorf("%d of %d decisions are degraded: %+v", len(bad), len(all), bad[0])
					}
					time.Sleep(5 * time.Second)
					// After half of the time the standby is asked, too. Until its copy shows the
					// key as exhausted, it admits what the owner denies, and such a charge stays.
					doubtful := int64(replicas) * int64(sim.CopyDelay/(10*time.Millisecond))
					for _, req := range requests {
						passed, charged := len(all.where(about(req), allowed)), charged(s, req)
						if passed != 50 || charged < 50 || charged > 50+doubtful {
							t.Errorf("%s: %d tokens passed, and %d are charged, want 50", req.key, passed, charged)
						}
					}
				})
			})
		}
	}
}

// Some replicas are slow, so keys are decided by the owner, by the standby, by both or by neither.
// Each token that passed is charged once, in whatever order the reports arrive. A request that one
// replica admits and another denies may be charged too, but that must stay rare.
func TestOwnerAndStandbyDecide(t *testing.T) {
	sim.Long(t)
	rule := bucket.MustRule("api", "50/day")
	for seed := range 5 {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			sim.RunReplicas(t, 4, func(s *sim.Cluster) {
				s.Random = rand.New(rand.NewPCG(uint64(seed), 0))
				var requests []loadRequest
				for _, r := range s.Replicas {
					for n := range 5 {
						requests = append(requests, loadRequest{rule, r.KeyOf(rule, n)})
					}
				}
				l := startLoad(s, 50*time.Millisecond, requests...)
				for range 10 {
					for _, r := range s.Replicas {
						r.Host.SetDelay(s.Between(0, 40*time.Millisecond))
					}
					time.Sleep(100 * time.Millisecond)
				}
				all := l.end()
				s.Calm()
				time.Sleep(5 * time.Second)
				t.Logf("%d of %d decisions are degraded", len(all.where(degraded)), len(all))
				excess := int64(0)
				for _, req := range requests {
					passed, charged := int64(len(all.where(about(req), allowed))), charged(s, req)
					if charged < passed || charged < 50 {
						t.Errorf("%s: %d tokens passed, and %d are charged", req.key, passed, charged)
					}
					excess += charged - passed
				}
				if excess > 30 { // without request ids it is about 400
					t.Errorf("%d of about 1000 tokens are charged although they didn't pass", excess)
				}
			})
		})
	}
}

// On a slow network the owner's answers come after the requester has given up. The requester repeats a
// refund until an answer comes, and the refund must have one effect. If Refund returns an error,
// the refund may be lost.
func TestRefundOnSlowNetwork(t *testing.T) {
	sim.Long(t)
	rule := bucket.MustRule("api", "20/day")
	for _, oneWay := range []time.Duration{5 * time.Millisecond, 15 * time.Millisecond, 30 * time.Millisecond} {
		t.Run(oneWay.String(), func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				requester, owner := s.Replicas[0], s.Replicas[1]
				key := owner.KeyOf(rule, 0)
				d := requester.MustTake(rule, key, 1)
				owner.MustTake(rule, key, 11)
				time.Sleep(time.Second)
				s.Net.SetLatency(oneWay)
				err := requester.Refund(s.Context(), d.Receipt)
				s.Net.SetLatency(sim.Latency)
				time.Sleep(3 * time.Second)
				if charged := charged(s, loadRequest{rule, key}); charged != 11 && (err == nil || charged != 12) {
					t.Errorf("%d tokens are charged, want 11; Refund returned %v", charged, err)
				}
			})
		})
	}
}

// The same goes for requests: a request that was denied without the owner must not be charged.
func TestDenialOnSlowNetwork(t *testing.T) {
	sim.Long(t)
	for _, policy := range []bucket.FailurePolicy{bucket.LocalShare, bucket.Deny} {
		t.Run(fmt.Sprint(policy), func(t *testing.T) {
			rule := bucket.MustRule("api", "100/day", bucket.WithFailurePolicy(policy))
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				key := s.Replicas[1].KeyOf(rule, 0)
				s.Net.SetLatency(20 * time.Millisecond)
				time.Sleep(time.Second)
				passed := int64(0)
				for range 60 {
					if s.Replicas[0].MustTake(rule, key, 1).Allowed {
						passed++
					}
				}
				s.Net.SetLatency(sim.Latency)
				time.Sleep(5 * time.Second)
				if charged := charged(s, loadRequest{rule, key}); charged != passed {
					t.Errorf("%d requests passed, and %d tokens are charged", passed, charged)
				}
			})
		})
	}
}

// The owner gets the requests, but its answers come too late.
func TestOperationsWhileAnswersAreLate(t *testing.T) {
	sim.RunReplicas(t, 1, func(s *sim.Cluster) {
		s.Start(1, asksOnly) // so it is no standby
		s.Settle()
		ctx, owner, requester := s.Context(), s.Replicas[0], s.Replicas[1]
		rule, paced := bucket.MustRule("api", "100/year"), bucket.MustRule("paced", "1 per 100ms")
		key := owner.KeyOf(rule, 0)
		receipt := requester.MustTake(rule, key, 10).Receipt
		requester.MustTake(paced, owner.KeyOf(paced, 0), 1)
		time.AfterFunc(20*time.Millisecond, func() { s.Net.SetLatency(sim.RequestTimeout * 7 / 10) })
		if _, err := requester.Wait(ctx, paced, owner.KeyOf(paced, 0), 1); err != nil {
			s.Errorf("a turn that was given is lost: %v", err)
		}
		time.Sleep(4 * sim.RequestTimeout) // so that the request needn't wait behind another frame
		d, err := requester.Settle(ctx, receipt, 30)
		if err != nil || !d.Degraded {
			s.Errorf("Settle() = %+v, %v; want degraded", d, err)
		}
		s.Net.SetLatency(time.Millisecond)
		time.Sleep(2 * time.Second)
		requester.MustRefund(d.Receipt) // ignored after a degraded Settle
		if left := owner.Left(rule, key); left != 70 {
			s.Errorf("%d tokens are left, want 70", left)
		}
	})
}
