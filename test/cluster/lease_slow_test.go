package cluster_test

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// A slow replica grants a lease by its share, and a renewal tells the owner of it. Then the slow
// replica's request arrives, and the owner grants a slot that nobody waits for.
func TestLateRequestForALeaseTakesASlotOnlyForAMoment(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		const limit, delay = 10, 800 * time.Millisecond
		owner, slow, rule := s.Replicas[0], s.Replicas[1], bucket.MustRule("exports", "10 concurrent")
		key := owner.KeyOf(rule, 0)
		taken := func() int64 {
			release, d, err := owner.Acquire(s.Context(), rule, key)
			setup.Must(s, err)
			release()
			return limit - 1 - d.Remaining
		}
		slow.Host.SetDelay(delay)
		began := time.Now()
		lease, d, err := slow.AcquireLease(s.Context(), rule, key, time.Minute)
		if err != nil || !d.Allowed || !d.Degraded {
			s.Fatalf("AcquireLease() = %+v, %v; want a degraded lease", d, err)
		}
		setup.Must(s, owner.RenewLease(s.Context(), rule, key, lease))
		time.Sleep(delay + sim.RoundTrip - time.Since(began))
		during := taken()
		time.Sleep(2 * delay)
		if after := taken(); during != 2 || after != 1 {
			s.Errorf("the owner counts %d slots, and later %d; want 2 and 1", during, after)
		}
	})
}
