package cluster_test

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// A caller sends bursts of requests below the limit. Another replica owns the key.
func TestCallerBelowTheLimitIsNeverDenied(t *testing.T) {
	sim.Long(t)
	for _, tt := range []struct {
		limit string
		burst int
		pause time.Duration
	}{
		{"100/second", 60, 800 * time.Millisecond},
		{"100/second burst 200", 100, 1200 * time.Millisecond},
		{"1000/second", 700, time.Second},
	} {
		t.Run(tt.limit, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				rule := bucket.MustRule("api", tt.limit)
				key, denied := s.Replicas[1].KeyOf(rule, 0), 0
				for range 5 {
					for range tt.burst {
						if !s.Replicas[0].MustTake(rule, key, 1).Allowed {
							denied++
						}
					}
					time.Sleep(tt.pause)
				}
				if denied > 0 {
					t.Errorf("%d of %d requests were denied", denied, 5*tt.burst)
				}
			})
		})
	}
}

// A replica repeats the owner's denials for a short time. A refund or a reset ends the denials: at
// once at the replica that was asked, and within 0.5 s at all others.
func TestRefundsEndDenials(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rule := bucket.MustRule("api", "1/hour")
		owner, requester, other := s.Replicas[0], s.Replicas[1], s.Replicas[2]
		key := owner.KeyOf(rule, 0)
		for _, refill := range []func(receipt bucket.Receipt){
			func(receipt bucket.Receipt) { requester.MustRefund(receipt) },
			func(bucket.Receipt) { requester.MustReset(rule, key) },
		} {
			for _, next := range []*sim.Replica{requester, other} {
				first := requester.MustTake(rule, key, 1)
				if !first.Allowed || requester.MustTake(rule, key, 1).Allowed || other.MustTake(rule, key, 1).Allowed {
					t.Errorf("1 of 3 requests must pass: %+v", first)
				}
				refill(first.Receipt)
				if next == other {
					time.Sleep(sim.DenialTTL)
				}
				if d := next.MustTake(rule, key, 1); !d.Allowed {
					t.Errorf("%s: Take() = %+v, want allowed", next.Name(), d)
				}
				owner.MustReset(rule, key)
				time.Sleep(sim.DenialTTL)
			}
		}
	})
}
