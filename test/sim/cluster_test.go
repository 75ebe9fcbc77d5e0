package sim_test

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/sim"
)

// A test that fails during a pause never reaches its call of Resume. It must end all the same, or
// it would hide its message.
func TestClusterEndsWithAPausedReplica(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		s.Replicas[0].Pause()
		time.Sleep(2 * time.Second)
	})
}
