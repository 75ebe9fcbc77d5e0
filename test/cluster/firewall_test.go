package cluster_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/ring"
	"github.com/shoal-dev/shoal/test/sim"
)

// A firewall lets only TCP pass. The replicas find each other, and exhausted keys stay exhausted
// while all replicas restart. The log names the port.
func TestOnlyTCPPasses(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		s.Net.SetLoss(1)
		for range 4 {
			s.Start(1)
			s.Settle()
		}
		rule := bucket.MustRule("api", "20/day")
		passed := func() (tokens int) {
			for i := range 100 {
				for range 25 {
					ready := s.Ready()
					if ready[s.Random.IntN(len(ready))].MustTake(rule, fmt.Sprint("user ", i), 1).Allowed {
						tokens++
					}
				}
			}
			return tokens
		}
		if n := passed(); n != 100*20 {
			s.Errorf("%d tokens passed, want 2000", n)
		}
		for _, r := range s.Replicas {
			s.Leave(r)
			afterLeave := passed()
			s.SettleWithin(time.Second, s.Replicas...)
			s.Replace(r, r.Host)
			if n := afterLeave + passed(); n > 0 {
				s.Errorf("%d more tokens passed while %s restarted", n, r.Name())
			}
			s.Settle()
		}
		if log := s.Any().Log; !log.Has("allow UDP traffic to the same port") || !log.Has("port=7946") {
			s.Error("the log doesn't name the port")
		}
	})
}

// Without UDP, a new connection for each probe would be too slow here, and no replica could refute
// a suspicion.
func TestOnlyTCPPassesOnASlowNetwork(t *testing.T) {
	sim.Long(t)
	for name, block := range map[string]func(*sim.Cluster){
		"to all replicas": func(s *sim.Cluster) { s.Net.SetLoss(1) },
		"to one replica":  func(s *sim.Cluster) { s.Host(2).BlockPackets() },
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				block(s)
				s.Net.SetLatency(20 * time.Millisecond)
				for range 3 {
					s.Start(1, func(c *cluster.Config) { c.RequestTimeout = 500 * time.Millisecond })
					s.Settle()
				}
				count := func(text string) int { return strings.Count(s.Replicas[0].Log.String(), text) }
				views := func() int { return count("a replica has joined") + count("lost a replica") }
				before, rule, passed := views(), bucket.MustRule("api", "10/day"), 0
				for i := range 20 * 30 {
					if s.Any().MustTake(rule, fmt.Sprint("user ", i%20), 1).Allowed {
						passed++
					}
					if i%100 == 0 { // long enough for a suspicion
						s.Replicas[1].Host.SetDelay(150 * time.Millisecond)
						time.Sleep(400 * time.Millisecond)
						s.Replicas[1].Host.SetDelay(0)
						time.Sleep(2 * time.Second)
					}
				}
				if passed != 20*10 || views() != before {
					s.Errorf("%d tokens passed, want 200; the view changed %d times", passed, views()-before)
				}
				failed := count("Failed fallback TCP ping")
				time.Sleep(10 * time.Second)
				if count("Failed fallback TCP ping") > failed {
					s.Error("probes fail although no replica is slow")
				}
			})
		})
	}
}

// A new replica reaches all members but one. Each partition keeps one owner, and a later takeover
// finishes.
func TestJoinWithACutLink(t *testing.T) {
	sim.Long(t)
	for name, followsCrash := range map[string]bool{"plain": false, "on probation": true} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 5, func(s *sim.Cluster) {
				old := slices.Clone(s.Replicas)
				owners := func() (owned int) {
					for _, r := range s.Replicas {
						owned += r.Status().Ownership.Owned
					}
					return owned
				}
				if followsCrash {
					s.Kill(old[4])
					time.Sleep(3 * time.Second)
				}
				s.Net.Cut(s.Host(6), old[1].Host)
				s.Start(1)
				time.Sleep(15 * time.Second)
				if n := owners(); n != ring.Partitions {
					s.Errorf("after the join, %d partitions have %d owners", ring.Partitions, n)
				}
				s.Kill(old[2])
				time.Sleep(5 * time.Second)
				if n := owners(); n != ring.Partitions {
					s.Errorf("after a crash, %d partitions have %d owners", ring.Partitions, n)
				}
				s.Calm()
				s.Settle()
			})
		})
	}
}
