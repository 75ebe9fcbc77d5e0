package cluster_test

import (
	"context"
	"regexp"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/sim"
)

// seedsOf returns the addresses of replicas, for sim.Cluster.Seeds.
func seedsOf(replicas ...*sim.Replica) (seeds []string) {
	for _, r := range replicas {
		seeds = append(seeds, r.Address())
	}
	return seeds
}

func hasSeenLeave(r, other *sim.Replica) bool {
	return regexp.MustCompile(`has left".* replica=` + other.Name() + " ").MatchString(r.Log.String())
}

// Askers follow a deploy and a crash of the holders although their heartbeats get lost.
func TestAskersWithLostDatagrams(t *testing.T) {
	sim.Long(t)
	blockPackets := func(isBlocked func(*cluster.Config) bool) sim.Option {
		return func(c *cluster.Config) {
			if isBlocked(c) {
				c.Network.(interface{ BlockPackets() }).BlockPackets()
			}
		}
	}
	for name, tt := range map[string]struct {
		loss     float64
		firewall sim.Option
	}{
		"5 % loss":          {0.05, func(*cluster.Config) {}},
		"no UDP":            {0, blockPackets(func(*cluster.Config) bool { return true })},
		"no UDP to askers":  {0, blockPackets(func(c *cluster.Config) bool { return c.AskOnly })},
		"no UDP to holders": {0, blockPackets(func(c *cluster.Config) bool { return !c.AskOnly })},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				s.Net.SetLoss(tt.loss)
				holders := s.Start(3, tt.firewall)
				s.Settle()
				askers := s.Start(8, asksOnly, tt.firewall)
				s.Settle()
				req := loadRequest{bucket.MustRule("quota", "100000/year fixed"), "key"}
				l := startLoad(s, time.Second/4, req)
				for _, old := range slices.Clone(holders) {
					s.Seeds = seedsOf(holders...)
					holders = append(holders[1:], s.Start(1, tt.firewall)...)
					s.Settle()
					s.Leave(old)
					s.Settle()
				}
				time.Sleep(20 * time.Second)
				all := l.end()
				if n, used := len(all.where(degraded)), charged(s, req); n > 0 || used != int64(len(all)) {
					s.Errorf("%d requests: %d degraded, %d charged; want 0 and all", len(all), n, used)
				}
				for _, r := range s.Replicas {
					if r.Log.Has("lost a replica") || slices.ContainsFunc(askers, func(asker *sim.Replica) bool { return hasSeenLeave(r, asker) }) {
						s.Errorf("%s has given up a live replica", r.Name())
					}
				}
				s.Crash(holders[0])
				s.Crash(askers[0])
				s.Settle()
			})
		})
	}
}

// One DNS name may list askers and holders alike, so a new replica may try only askers.
func TestSeedsAreAskers(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		seed := s.Start(1, asksOnly)
		s.Settle()
		s.Seeds = seedsOf(seed...)
		s.Start(1)
		s.Start(1, asksOnly)
		if took := s.Settle(); took > 3*time.Second {
			s.Errorf("settled after %v, want at most 3 s", took)
		}
		for _, r := range s.Replicas {
			if o := r.Status().Ownership; o.Merged > 0 {
				s.Errorf("%s has merged %d partitions, so a newcomer has counted alone", r.Name(), o.Merged)
			}
		}
	})
}

// An asker names only the holders that answer it. A new asker that joins it must know the others too
// before it is ready.
func TestSeedNamesOnlySomeHolders(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		seed := s.Start(1, asksOnly)[0]
		s.Settle()
		s.Net.Cut(seed.Host, s.Replicas[0].Host)
		time.Sleep(5 * time.Second)
		s.Seeds = seedsOf(seed)
		asker := s.Start(1, asksOnly)[0]
		if err := asker.WaitReady(s.Context()); err != nil || len(asker.Status().Members) != 4 {
			s.Errorf("ready with the members %+v: %v; want 3 holders and itself", asker.Status().Members, err)
		}
	})
}

// The other holders vouch for the one that an asker can't reach, and relay its requests.
func TestAskerIsCutOffFromOneHolder(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		owner, asker := s.Replicas[0], s.Start(1, asksOnly)[0]
		s.Settle()
		rule := bucket.MustRule("api", "20/day")
		key := owner.KeyOf(rule, 0)
		s.Net.Cut(asker.Host, owner.Host)
		for range 4 {
			time.Sleep(5 * time.Second)
			if d := asker.MustTake(rule, key, 1); !d.Allowed || d.Degraded {
				s.Errorf("Take() = %+v, want allowed by the owner", d)
			}
		}
		s.Net.HealAll()
		s.Settle()
		if asker.Log.Has("lost a replica") {
			s.Error("the asker has given up the holder")
		}
	})
}

// An asker that reaches nobody admits its share of all replicas, although it has never listed them.
func TestLocalShareOfAnAsker(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		asker := s.Start(8, asksOnly)[0]
		s.Settle()
		if m := asker.Metrics(); m.Members != 10 {
			s.Errorf("Metrics().Members = %d, want 10", m.Members)
		}
		s.Net.Partition(sim.Hosts([]*sim.Replica{asker}), sim.Hosts(s.Others(asker)))
		time.Sleep(2 * time.Minute)
		rule, admitted := bucket.MustRule("api", "100/day"), 0
		for range 100 {
			if asker.MustTake(rule, "key", 1).Allowed {
				admitted++
			}
		}
		if m := asker.Metrics(); admitted != 10 || m.Members != 1 {
			s.Errorf("admitted %d, and counts %d members; want 10 and 1", admitted, m.Members)
		}
		s.Net.HealAll()
		s.Settle()
	})
}

func TestAskerLosesItsName(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		s.Seeds = seedsOf(s.Replicas...) // so that only the holders can tell the first of the second
		first := s.Start(1, asksOnly)[0]
		s.Settle()
		second := s.Start(1, asksOnly, func(c *cluster.Config) { c.Name = first.Name() })[0]
		time.Sleep(10 * time.Second)
		if first.Ready() || !second.Ready() || !first.Log.Has("a newer replica has taken the name") {
			s.Errorf("Ready() = %t and %t, want false with an error in the log, and true", first.Ready(), second.Ready())
		}
		s.Kill(second)
		s.Settle()
	})
}

// An asker that leaves is gone at once, so that nothing waits for it.
func TestAskerLeaves(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		asker := s.Start(1, asksOnly)[0]
		s.Settle()
		s.Leave(asker)
		if took := s.Settle(); took > time.Second/2 {
			s.Errorf("the holders list the asker for %v, want at most 0.5 s", took)
		}
	})
}

// New holders don't know the askers, which must notice the end of the old ones and find the new.
func TestAskersOutliveAllHolders(t *testing.T) {
	for name, tt := range map[string]struct {
		end   func(*sim.Cluster, *sim.Replica)
		limit time.Duration
	}{
		"close": {(*sim.Cluster).Leave, 2 * time.Second},
		"kill":  {(*sim.Cluster).Kill, 4 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 1, func(s *sim.Cluster) {
				holder := s.Replicas[0]
				s.Start(2, asksOnly)
				time.Sleep(10 * time.Second)
				tt.end(s, holder)
				time.Sleep(time.Second)
				holder.Host.Restart()
				s.Seeds = []string{holder.Host.Addr() + sim.GossipPort}
				next := s.Replace(holder, holder.Host)
				time.Sleep(tt.limit)
				if members := next.Metrics().Members; members != 3 {
					s.Errorf("after %v the new holder has %d members, want 3", tt.limit, members)
				}
				s.Settle()
			})
		})
	}
}

// An asker that has only just started names no holder. A new holder that joins it must ask again,
// instead of taking all partitions.
func TestSeedIsAYoungAsker(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		time.Sleep(5 * time.Second)
		s.Seeds = seedsOf(s.Start(1, asksOnly)...)
		time.Sleep(20 * time.Millisecond)
		holder := s.Start(1)[0]
		if err := holder.WaitReady(s.Context()); err != nil || len(holder.Status().Members) != 4 {
			s.Errorf("ready with %d members and %d partitions: %v; want 4 members", len(holder.Status().Members), holder.Status().Ownership.Owned, err)
		}
		s.Settle()
		if merged := holder.Status().Ownership.Merged; merged > 0 {
			s.Errorf("%d partitions were merged, so the holder has counted alone", merged)
		}
	})
}

// While no holder runs, discovery finds no address, and so no join fails. The askers must keep
// searching often all the same.
func TestAskersFindAHolderAfterALongOutage(t *testing.T) {
	sim.RunReplicas(t, 1, func(s *sim.Cluster) {
		var seeds atomic.Value
		seeds.Store(seedsOf(s.Replicas...))
		discovers := func(c *cluster.Config) {
			c.Seeds = nil
			c.Discover = func(context.Context) ([]string, error) { return seeds.Load().([]string), nil }
		}
		s.Start(4, asksOnly, discovers)
		s.Settle()
		seeds.Store([]string{})
		s.Leave(s.Replicas[0])
		time.Sleep(105 * time.Second)
		seeds.Store(seedsOf(s.Start(1, discovers)...))
		if took := s.SettleWithin(time.Minute, s.Replicas...); took > 10*time.Second {
			s.Errorf("settled after %v, want at most 10 s", took)
		}
	})
}
