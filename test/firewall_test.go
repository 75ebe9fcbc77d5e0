package test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// A firewall lets only TCP pass. The replicas find each other, and exhausted keys stay exhausted while
// all replicas restart. The log names the port.
func TestOnlyTCPPasses(t *testing.T) {
	simulate(t, func(s *sim) {
		s.net.SetLoss(1)
		for range 4 {
			s.start(1)
			s.settle()
		}
		rule := bucket.MustRule("api", "20/day")
		passed := func() (tokens int) {
			for i := range 100 {
				for range 25 {
					ready := s.ready()
					if ready[s.random.IntN(len(ready))].take(rule, fmt.Sprint("user ", i), 1).Allowed {
						tokens++
					}
				}
			}
			return tokens
		}
		if n := passed(); n != 100*20 {
			s.Errorf("%d tokens passed, want 2000", n)
		}
		for _, r := range s.replicas {
			s.leave(r)
			afterLeave := passed()
			s.settleWithin(time.Second, s.replicas...)
			s.replace(r, r.host)
			if n := afterLeave + passed(); n > 0 {
				s.Errorf("%d more tokens passed while %s restarted", n, r.Name())
			}
			s.settle()
		}
		if log := s.any().log; !log.has("let UDP pass to the same port") || !log.has("port=7946") {
			s.Error("the log doesn't name the port")
		}
	})
}

// Without UDP, a new connection for each probe would be too slow here, and no replica could refute a suspicion.
func TestOnlyTCPPassesOnASlowNetwork(t *testing.T) {
	for name, block := range map[string]func(*sim){
		"to all replicas": func(s *sim) { s.net.SetLoss(1) },
		"to one replica":  func(s *sim) { s.host(2).BlockPackets() },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(s *sim) {
				block(s)
				s.net.SetLatency(20 * time.Millisecond)
				for range 3 {
					s.start(1, func(c *cluster.Config) { c.RequestTimeout = 500 * time.Millisecond })
					s.settle()
				}
				count := func(text string) int { return strings.Count(s.replicas[0].log.String(), text) }
				views := func() int { return count("view of the cluster changed") }
				before, rule, passed := views(), bucket.MustRule("api", "10/day"), 0
				for i := range 20 * 30 {
					if s.any().take(rule, fmt.Sprint("user ", i%20), 1).Allowed {
						passed++
					}
					if i%100 == 0 { // long enough for a suspicion
						s.replicas[1].host.SetDelay(150 * time.Millisecond)
						time.Sleep(400 * time.Millisecond)
						s.replicas[1].host.SetDelay(0)
						time.Sleep(2 * time.Second)
					}
				}
				if passed != 20*10 || views() != before {
					s.Errorf("%d tokens passed, want 200; the view changed %d times", passed, views()-before)
				}
				failed := count("Failed fallback TCP ping")
				if time.Sleep(10 * time.Second); count("Failed fallback TCP ping") > failed {
					s.Error("probes fail although no replica is slow")
				}
			})
		})
	}
}
