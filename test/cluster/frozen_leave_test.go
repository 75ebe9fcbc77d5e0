package cluster_test

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/sim"
)

// A leaving replica waits for a frozen member that is to take its partitions, but not for a timeout.
func TestCloseEndsSoonAfterAThaw(t *testing.T) {
	sim.Long(t)
	for _, freeze := range []time.Duration{3 * time.Second, 8 * time.Second} {
		t.Run(freeze.String(), func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				frozen, leaver, quotas := s.Replicas[0], s.Replicas[1], newBusyQuotas(s.Replicas[2])
				frozen.Pause()
				thaw := time.Now().Add(freeze)
				time.AfterFunc(freeze, frozen.Resume)
				s.Leave(leaver)
				if took := time.Since(thaw); took > 3*time.Second {
					t.Errorf("Close ended %v after the thaw, want at most 3 s", took)
				}
				quotas.check(s, 0)
			})
		})
	}
}
