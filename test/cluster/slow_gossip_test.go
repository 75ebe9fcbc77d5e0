package cluster_test

import (
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/size"
	"github.com/shoal-dev/shoal/test/sim"
)

// With these round trips every probe of gossip fails, and some refutations come too late.
func TestSlowReplicasThatAnswerStayMembers(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rule := bucket.MustRule("api", "1000/second")
		var keys []string
		for _, r := range s.Replicas {
			keys = append(keys, r.KeyOf(rule, 0))
			r.Host.SetDelay(119 * time.Millisecond)
		}
		for end := time.Now().Add(size.Of(time.Minute, time.Minute, 10*time.Minute)); time.Now().Before(end); {
			var calls sync.WaitGroup
			for _, r := range s.Replicas {
				for _, key := range keys {
					calls.Go(func() { r.MustTake(rule, key, 0) })
				}
			}
			time.Sleep(sim.RequestTimeout)
			calls.Wait()
		}
		for _, r := range s.Replicas {
			if r.Log.Has("lost a replica") {
				s.T.Errorf("%s has lost a replica", r.Name())
			}
		}
	})
}
