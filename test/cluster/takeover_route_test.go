package cluster_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// Gossip gives an owner up while a request waits for it. In the new view, the replica with the copy is the owner and
// no standby any more, and the next standby may have crashed too.
func TestRequestFollowsANewView(t *testing.T) {
	sim.RunReplicas(t, 6, func(s *sim.Cluster) {
		rule := bucket.MustRule("used up", "1/day")
		asker, owner, second := s.Replicas[0], s.Replicas[1], s.Replicas[2]
		var keys []string
		for i := range 600 {
			key := fmt.Sprint(i)
			l := asker.Locate(rule, key)
			if l.Owner == owner.Name() && l.Standby != second.Name() {
				owner.MustTake(rule, key, 1)
				keys = append(keys, key)
			}
		}
		time.Sleep(time.Second)
		s.Crash(owner)
		s.Crash(second)
		var requests sync.WaitGroup
		for _, key := range keys {
			requests.Go(func() {
				if d := asker.MustTake(rule, key, 1); d.Allowed {
					s.Errorf("the key %s has passed", key)
				}
			})
		}
		// A successor with the same name changes the view at once.
		s.Replace(owner, s.Host(7))
		requests.Wait()
	})
}
