package cluster_test

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// A fault makes evenly paced requests arrive in bunches. A token bucket with the burst of a second
// has room for those.
func TestFaultsCostNoPenalty(t *testing.T) {
	sim.Long(t)
	for name, fault := range map[string]func(*sim.Cluster, *sim.Replica){
		"slow":       func(_ *sim.Cluster, owner *sim.Replica) { owner.Host.SetDelay(200 * time.Millisecond) },
		"kill":       (*sim.Cluster).Kill,
		"power loss": (*sim.Cluster).Crash,
		"pauses": func(_ *sim.Cluster, owner *sim.Replica) {
			for range 3 {
				owner.Pause()
				time.Sleep(300 * time.Millisecond)
				owner.Resume()
				time.Sleep(2 * time.Second)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				rule := bucket.MustRule("api", "100/second; penalty 2/hour fixed")
				owner, requesters := s.Replicas[2], slices.Clone(s.Replicas[:2])
				key := owner.KeyOf(rule, 0)
				var running sync.WaitGroup
				running.Go(func() { time.Sleep(time.Second); fault(s, owner) })
				for i := range 8 * 80 {
					running.Go(func() { requesters[i%2].MustTake(rule, key, 1) })
					time.Sleep(time.Second / 80)
				}
				running.Wait()
				s.Calm()
				time.Sleep(5 * time.Second)
				if d := requesters[0].MustTake(rule, key, 1); !d.Allowed {
					s.Errorf("Take() after the fault = %+v, want allowed", d)
				}
			})
		})
	}
}
