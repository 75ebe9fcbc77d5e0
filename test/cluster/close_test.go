package cluster_test

import (
	"context"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/promise"
	"github.com/shoal-dev/shoal/test/sim"
)

// A service may serve during Close. Each release tries to reach the owner, which has crashed.
func TestCloseReturnsWhileRequestsGoOn(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		leaver, owner, rule := s.Replicas[0], s.Replicas[1], bucket.MustRule("export", "2 concurrent")
		key := owner.KeyOf(rule, 0)
		traffic, stop := context.WithTimeout(s.Context(), time.Minute)
		defer stop()
		go func() {
			for ; traffic.Err() == nil; time.Sleep(200 * time.Millisecond) {
				release, _, _ := leaver.Acquire(traffic, rule, key)
				release()
			}
		}()
		time.Sleep(time.Second)
		s.Kill(owner)
		began := time.Now()
		_ = leaver.Close(s.Context()) // nobody is left to take the partitions
		if took := time.Since(began); took > promise.CloseTime {
			s.Errorf("Close took %v", took)
		}
	})
}
