package test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// A host gets another address, like a laptop in another network. The replica joins again, and no
// bucket is lost.
func TestHostGetsAnotherAddress(t *testing.T) {
	simulateReplicas(t, 4, func(s *sim) {
		rule := bucket.MustRule("api", "10/day")
		keys := map[string]bool{}
		for _, r := range s.replicas {
			for i := range 20 {
				key := r.keyOf(rule, i)
				keys[key] = true
				s.any().take(rule, key, 10)
			}
		}
		for i := range 3 {
			time.Sleep(time.Second)
			moved := s.replicas[1]
			moved.host.Move(fmt.Sprint("10.9.0.", i+1))
			time.Sleep(time.Minute) // until the replica looks at its address
			s.settle()
			if moved.GossipAddress() != fmt.Sprint("10.9.0.", i+1, gossipPort) {
				t.Errorf("%s advertises %s", moved.Name(), moved.GossipAddress())
			}
			for key := range keys {
				if s.any().take(rule, key, 1).Allowed {
					t.Errorf("%s is exhausted, and admits a request", key)
				}
			}
		}
	})
}

// Replicas find each other by a function alone. At first the function knows nothing, and later
// returns an error besides the addresses.
func TestDiscoverByFunction(t *testing.T) {
	simulate(t, func(s *sim) {
		s.seeds = []string{}
		began := time.Now()
		s.start(3, func(c *cluster.Config) {
			c.Discover = func(context.Context) ([]string, error) {
				switch age := time.Since(began); {
				case age < 500*time.Millisecond:
					return nil, errors.New("no answer")
				case age < time.Second:
					panic("a bug of the user")
				}
				return []string{"10.0.0.1", "10.0.0.2" + gossipPort, "10.0.0.77"}, errors.New("not all regions have answered")
			}
		})
		if took := s.settle(); took > 3*time.Second {
			t.Errorf("settled after %v", took)
		}
	})
}

// A replica notices its new address at once. The replica keeps its incarnation, and so its buckets: also
// the charges that the standby doesn't have yet. Other replicas never take the replica for gone.
func TestAnotherAddressKeepsTheBuckets(t *testing.T) {
	simulateReplicas(t, 2, func(s *sim) {
		searches := make(chan struct{})
		moved := s.start(1, func(c *cluster.Config) {
			c.Discover = func(context.Context) ([]string, error) {
				select {
				case searches <- struct{}{}:
					time.Sleep(time.Millisecond) // the host moves
				default:
				}
				return nil, nil
			}
		})[0]
		s.settle()
		rule := bucket.MustRule("api", "10/day")
		key := moved.keyOf(rule, 0)
		<-searches
		moved.host.Move("10.9.0.1")
		moved.take(rule, key, 7)
		for range 300 {
			time.Sleep(10 * time.Millisecond)
			if members := s.replicas[0].Members(); len(members) != 3 {
				s.Fatalf("members %+v", members)
			}
		}
		s.settle()
		for _, r := range s.replicas {
			if left := r.left(rule, key); left != 3 {
				t.Errorf("%s: %d tokens are left, want 3", r.Name(), left)
			}
		}
	})
}
