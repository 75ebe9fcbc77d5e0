package cluster_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// A degraded charge is refunded once, whoever has asked, and whether or not the standby becomes the
// next owner.
func TestDegradedRefundsSurviveAnyTakeover(t *testing.T) {
	sim.Long(t)
	const ms = time.Millisecond
	for name, meanwhile := range map[string]func(*sim.Cluster){
		"nothing":   func(*sim.Cluster) {},
		"a join":    func(s *sim.Cluster) { s.Start(1) },
		"two joins": func(s *sim.Cluster) { s.Start(1); time.Sleep(600 * ms); s.Start(1) },
		"a leave":   func(s *sim.Cluster) { s.Leave(s.Replicas[0]) },
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 4, func(s *sim.Cluster) {
				rule, owner := bucket.MustRule("quota", "100/year fixed"), s.Replicas[3]
				var keys []string
				for i := 0; len(keys) < 90; i++ {
					if key := fmt.Sprint(i); owner.Locate(rule, key).Owner == owner.Name() {
						owner.MustTake(rule, key, 20)
						keys = append(keys, key)
					}
				}
				time.Sleep(time.Second)
				s.Kill(owner)
				time.Sleep(10 * ms)
				for i, key := range keys {
					requester := s.Replicas[i%3]
					if _, err := requester.Settle(s.Context(), requester.MustTake(rule, key, 10).Receipt, 3); err != nil {
						s.Fatal(err)
					}
				}
				meanwhile(s)
				time.Sleep(10 * time.Second)
				if ignored := allIgnoredRefunds(s); ignored > 0 {
					s.Errorf("%d tokens count as ignored", ignored)
				}
				for _, key := range keys {
					if d := s.Replicas[1].MustTake(rule, key, 0); d.Remaining != 77 {
						s.Errorf("the key %s has %d tokens left, want 77", key, d.Remaining)
					}
				}
			})
		})
	}
}

// After a second crash, the owner has a degraded charge, but not the ID. The receipt is enough.
func TestRefundAfterTwoTakeovers(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 4, func(s *sim.Cluster) {
		rule, requester := bucket.MustRule("quota", "100/year fixed"), s.Start(1, asksOnly)[0]
		s.Settle()
		killOwner := func() {
			name := requester.Locate(rule, "key").Owner
			s.Kill(s.Replicas[slices.IndexFunc(s.Replicas, func(r *sim.Replica) bool { return r.Name() == name })])
		}
		killOwner()
		d := requester.MustTake(rule, "key", 10)
		time.Sleep(8 * time.Second)
		requester.MustTake(rule, "key", 1) // pushes the old ID out of the copy
		time.Sleep(time.Second)
		killOwner()
		if _, err := requester.Settle(s.Context(), d.Receipt, 3); err != nil {
			s.Fatal(err)
		}
		time.Sleep(8 * time.Second)
		if left, ignored := requester.Left(rule, "key"), allIgnoredRefunds(s); left != 96 || ignored != 0 {
			s.Errorf("%d tokens are left, and %d count as ignored, want 96 and 0", left, ignored)
		}
	})
}

func allIgnoredRefunds(s *sim.Cluster) (tokens int64) {
	for _, r := range s.Replicas {
		tokens += r.Metrics().IgnoredRefunds
	}
	return tokens
}
