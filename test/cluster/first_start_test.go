package cluster_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/promise"
	"github.com/shoal-dev/shoal/test/sim"
)

// New replicas ignore the crashes of their predecessors, but not those of a replica that has
// started with them.
func TestCrashLoopAtFirstStart(t *testing.T) {
	sim.Long(t)
	synctest.Test(t, func(t *testing.T) {
		const replicas = 4
		s := sim.New(t)
		s.Net.SetLatency(10 * time.Millisecond)
		for i := range replicas {
			s.Seeds = append(s.Seeds, fmt.Sprint("10.0.0.", i+1, sim.GossipPort))
		}
		looping := s.Start(replicas)[replicas-1]
		time.Sleep(250 * time.Millisecond)
		s.Crash(looping)
		for crashed := time.Now(); time.Since(crashed) < promise.MaxTakeoverDelay; {
			time.Sleep(400 * time.Millisecond)
			s.Host(replicas).Restart()
			looping = s.Replace(looping, s.Host(replicas))
			time.Sleep(100 * time.Millisecond)
			s.Kill(looping)
		}
		owned := 0
		for _, r := range s.Replicas {
			owned += r.Status().Ownership.Owned
		}
		if want := len(s.Replicas[0].Status().Partitions()); owned != want {
			t.Errorf("the survivors own %d partitions, want %d", owned, want)
		}
	})
}
