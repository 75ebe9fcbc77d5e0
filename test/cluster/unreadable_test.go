package cluster_test

import (
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/opaque"
	"github.com/shoal-dev/shoal/test/sim"
)

// An owner lacks the time zone of one rule. The requests of other rules share a stream with it.
func TestUnreadableRuleAffectsOnlyItsRequests(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		requester, owner := s.Replicas[0], s.Replicas[1]
		unreadable, other := bucket.MustRule("berlin", "1000/day calendar in Europe/Berlin"), bucket.MustRule("other", "1000/day")
		compiled := opaque.Rule(unreadable).Compiled
		compiled.Encoded = strings.Replace(compiled.Encoded, "Berlin", "Nobody", 1)
		unreadableKey, otherKey := owner.KeyOf(unreadable, 0), owner.KeyOf(other, 0)
		for range 50 {
			if d := requester.MustTake(unreadable, unreadableKey, 1); !d.Degraded {
				s.Fatalf("Take(unreadable rule) = %+v, want degraded", d)
			}
			if d := requester.MustTake(other, otherKey, 1); d.Degraded {
				s.Fatalf("Take(other rule) = %+v, want the owner's decision", d)
			}
			time.Sleep(100 * time.Millisecond)
		}
		if n := owner.Metrics().UnreadableItems; n < 50 {
			s.Errorf("the owner counts %d unreadable items", n)
		}
	})
}
