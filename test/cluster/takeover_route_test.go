package cluster_test

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// Gossip gives an owner up while a request waits for it. In the new view, the replica with the copy
// is the owner and no standby any more, and the next standby may have crashed too.
func TestRequestFollowsANewView(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 6, func(s *sim.Cluster) {
		rule := bucket.MustRule("used up", "1/day")
		requester, owner, second := s.Replicas[0], s.Replicas[1], s.Replicas[2]
		var keys []string
		for i := range 600 {
			key := fmt.Sprint(i)
			l := requester.Locate(rule, key)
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
				if d := requester.MustTake(rule, key, 1); d.Allowed {
					s.Errorf("the key %s has passed", key)
				}
			})
		}
		// A successor with the same name changes the view at once.
		s.Replace(owner, s.Host(7))
		requests.Wait()
	})
}

// Each join plans other standbys and delays the takeover, but the copies stay where they were.
func TestStandbyIsFoundAfterManyJoins(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 4, func(s *sim.Cluster) {
		s.Start(1, asksOnly)
		s.Settle()
		keys := keysOf(2400)
		bar(s, keys)
		s.Crash(s.Replicas[3])
		// A newcomer knows no earlier standbys, so it may let a key pass during the failover. In some
		// runs one is ready by then.
		requesters := s.Ready()
		var passed atomic.Int64
		var requests sync.WaitGroup
		for fresh := range slices.Chunk(keys, 200) { // no requester has seen a denial of these
			s.Start(1)
			time.Sleep(200 * time.Millisecond)
			for _, key := range fresh {
				requester := requesters[s.Random.IntN(len(requesters))]
				requests.Go(func() {
					if requester.MustTake(barredQuota, key, 1).Allowed {
						passed.Add(1)
					}
				})
			}
		}
		requests.Wait()
		const budget = 2 // of 2400, for requests that are in flight during the fault
		if passed.Load() > budget {
			s.Errorf("%d requests of used-up or blocked keys have passed", passed.Load())
		}
	})
}
