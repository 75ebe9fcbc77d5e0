package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/sim"
)

// A host gets another address, like a laptop in another network. The replica joins again, and no
// bucket is lost.
func TestHostGetsAnotherAddress(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 4, func(s *sim.Cluster) {
		rule := bucket.MustRule("api", "10/day")
		keys := map[string]bool{}
		for _, r := range s.Replicas {
			for i := range 20 {
				key := r.KeyOf(rule, i)
				keys[key] = true
				s.Any().MustTake(rule, key, 10)
			}
		}
		for i := range 3 {
			time.Sleep(time.Second)
			moved := s.Replicas[1]
			moved.Host.Move(fmt.Sprint("10.9.0.", i+1))
			time.Sleep(time.Minute) // until the replica checks its address
			s.Settle()
			if moved.Status().Address != fmt.Sprint("10.9.0.", i+1, sim.GossipPort) {
				t.Errorf("%s advertises %s, want its new address 10.9.0.%d", moved.Name(), moved.Status().Address, i+1)
			}
			for key := range keys {
				if s.Any().MustTake(rule, key, 1).Allowed {
					t.Errorf("%s is exhausted, and admits a request", key)
				}
			}
		}
	})
}

// Replicas find each other by a function alone. At first the function knows nothing, and later
// returns an error besides the addresses.
func TestDiscoverByFunction(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		s.Seeds = []string{}
		began := time.Now()
		s.Start(3, func(c *cluster.Config) {
			c.Discover = func(context.Context) ([]string, error) {
				switch age := time.Since(began); {
				case age < 500*time.Millisecond:
					return nil, errors.New("no answer")
				case age < time.Second:
					panic("a bug of the user")
				}
				return []string{"10.0.0.1", "10.0.0.2" + sim.GossipPort, "10.0.0.77"}, errors.New("not all regions have answered")
			}
		})
		if took := s.Settle(); took > 5*time.Second { // the silent address takes 2 s of that
			t.Errorf("settled after %v, want at most 5s", took)
		}
	})
}

// A replica notices its new address at once. The replica keeps its incarnation, and so its buckets:
// also the charges that the standby doesn't have yet. Other replicas never take the replica for
// gone.
func TestAnotherAddressKeepsTheBuckets(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		searches := make(chan struct{})
		moved := s.Start(1, func(c *cluster.Config) {
			c.Discover = func(context.Context) ([]string, error) {
				select {
				case searches <- struct{}{}:
					time.Sleep(time.Millisecond) // the host moves
				default:
				}
				return nil, nil
			}
		})[0]
		s.Settle()
		rule := bucket.MustRule("api", "10/day")
		key := moved.KeyOf(rule, 0)
		<-searches
		moved.Host.Move("10.9.0.1")
		moved.MustTake(rule, key, 7)
		for range 300 {
			time.Sleep(10 * time.Millisecond)
			if members := s.Replicas[0].Status().Members; len(members) != 3 {
				s.Fatalf("Members = %+v, want 3 members", members)
			}
		}
		s.Settle()
		for _, r := range s.Replicas {
			if left := r.Left(rule, key); left != 3 {
				t.Errorf("%s: %d tokens are left, want 3", r.Name(), left)
			}
		}
	})
}
