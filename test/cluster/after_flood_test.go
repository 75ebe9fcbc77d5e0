package cluster_test

import (
	"slices"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// startSmallAlone starts a standalone replica with little memory. It has no gossip, so days pass
// quickly.
func startSmallAlone(s *sim.Cluster) *sim.Replica {
	return s.StartOn(s.Host(0), func(c *cluster.Config) { *c = cluster.Config{MaxMemory: smallMemory, Log: c.Log} })
}

// neighbors returns an invented key, and the keys of some customers who have the same shared bucket.
func neighbors(r *sim.Replica, rule *bucket.Rule, n int) (invented string, customers []string) {
	keys := (&keySource{partitions: 1}).next(r, rule, 1+n)
	return keys[0], keys[1:]
}

// floodWithLateCost fills the memory of the invented key's owner, and puts that key's shared bucket
// into debt. It calls duringFlood, and returns when there is room again.
func floodWithLateCost(s *sim.Cluster, owner *sim.Replica, rule *bucket.Rule, invented string, duringFlood func()) {
	s.Helper()
	(&flood{s: s, owner: owner}).during(func() {
		chargeAfterwards(s, owner, rule, invented, 10*rule.Limits()[0].Count)
		if u := mustUsage(s, owner, rule, invented); !u.Shared || u.Limits[0].Debt == 0 {
			s.Fatalf("Usage(invented key) = %+v, want a shared bucket in debt", u)
		}
		duringFlood()
	})
}

// peekFirst sends requests as the middleware does under PeekFirst, and returns how many pass.
func peekFirst(s *sim.Cluster, r *sim.Replica, rule *bucket.Rule, key string, requests int, cost int64) (passed int) {
	for range requests {
		d, err := r.Peek(s.Context(), rule, key, 1)
		setup.Must(s, err)
		if d.Allowed {
			passed++
			chargeAfterwards(s, r, rule, key, cost)
		}
	}
	return passed
}

// A flood under a small plan leaves a shared bucket in debt. In the next period, a customer with a
// large plan gets exactly its limit.
func TestLargerPlanHasItsLimitAfterAFlood(t *testing.T) {
	sim.Long(t)
	story := func(s *sim.Cluster, owner, requester *sim.Replica, period string) {
		free, gold := bucket.MustRule("api@free", "1000/"+period), bucket.MustRule("api@gold", "100000/"+period)
		invented, customers := neighbors(owner, free, 1)
		floodWithLateCost(s, owner, free, invented, func() {})
		time.Sleep(free.Limits()[0].Per)
		if passed := peekFirst(s, requester, gold, customers[0], 100, 4000); passed != 25 {
			s.Errorf("%d requests of 4000 tokens pass, want 25", passed)
		}
		if u := mustUsage(s, requester, gold, customers[0]); u.Shared || u.Limits[0].Used != 100_000 {
			s.Errorf("Usage(customer) = %+v, want 100000 used tokens in its own bucket", u)
		}
	}
	for _, period := range []string{"day", "day fixed", "day sliding", "day calendar"} {
		t.Run(period, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				r := startSmallAlone(s)
				story(s, r, r, period)
			})
		})
	}
	t.Run("three replicas", func(t *testing.T) {
		sim.Run(t, func(s *sim.Cluster) {
			s.Start(3, withMemory(smallMemory))
			s.Settle()
			name := s.Replicas[0].Status().Partitions()[0].Owner
			owner := s.Replicas[slices.IndexFunc(s.Replicas, func(r *sim.Replica) bool { return r.Name() == name })]
			story(s, owner, s.Others(owner)[0], "minute fixed")
		})
	})
}

// The buckets of customers expire at midnight, and the debt of a flood doesn't.
func TestCustomersPassOnTheDayAfterAFlood(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r, rule := startSmallAlone(s), bucket.MustRule("api", "10000/day calendar")
		invented, customers := neighbors(r, rule, 100)
		for _, key := range customers {
			peekFirst(s, r, rule, key, 1, 100)
		}
		floodWithLateCost(s, r, rule, invented, func() {})
		time.Sleep(24 * time.Hour)
		passed := 0
		for _, key := range customers {
			passed += peekFirst(s, r, rule, key, 1, 100)
		}
		if passed != len(customers) {
			s.Errorf("%d of %d customers pass, want all", passed, len(customers))
		}
	})
}

// After a flood, an operator resets a key that was denied, and raises the key's limit.
func TestResetAndOverrideWorkAfterAFlood(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r, rule := startSmallAlone(s), bucket.MustRule("api", "1000/hour")
		invented, customers := neighbors(r, rule, 1)
		key := customers[0]
		floodWithLateCost(s, r, rule, invented, func() {
			if passed := peekFirst(s, r, rule, key, 1, 100); passed > 0 {
				s.Fatal("the key passes during the flood, want it denied")
			}
		})
		r.MustReset(rule, key)
		if passed := peekFirst(s, r, rule, key, 1, 100); passed == 0 {
			s.Error("the key is denied after Reset, want it to pass")
		}
		r.MustReset(rule, key)
		raise := cluster.Override{Rule: "api", Key: key, Change: "5000/hour", Until: time.Now().Add(time.Hour), By: "alice"}
		if _, err := r.Override(s.Context(), raise); err != nil {
			s.Fatal(err)
		}
		if passed := peekFirst(s, r, rule, key, 1000, 100); passed != 50 {
			s.Errorf("%d requests of 100 tokens pass after the override, want 50", passed)
		}
	})
}

// The keys fit into three replicas, but not into two. While one is away, new keys use up their shared
// logs. After its return, no new key is denied.
func TestNewKeysPassWhenAReplicaIsBack(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		s.Start(3, withMemory(smallMemory))
		s.Settle()
		rule, source := bucket.MustRule("api", "3/day log"), &keySource{partitions: allPartitions}
		if denied := (visitors{4500, 1, 3}).send(s, rule, source, time.Second); denied > 0 {
			s.Fatalf("%d keys are denied by three replicas, want none", denied)
		}
		away := s.Replicas[2]
		s.Leave(away)
		if denied := (visitors{1000, 1, 3}).send(s, rule, source, 20*time.Second); denied == 0 {
			s.Fatal("no key is denied by two replicas, want some")
		}
		s.Add(s.StartOn(away.Host, withMemory(smallMemory), func(c *cluster.Config) { c.Name = away.Name() }))
		s.Settle()
		if denied := (visitors{50, 1, 1}).send(s, rule, source, time.Second); denied > 0 {
			s.Errorf("%d of 50 new keys are denied after the replica's return, want none", denied)
		}
	})
}

// Under PeekFirst no charge follows a denial, so the denial itself must reach the metric.
func TestPeeksDeniedByASharedBucketAreCounted(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r, rule := startSmallAlone(s), bucket.MustRule("api", "1000/day calendar")
		invented, customers := neighbors(r, rule, 1)
		floodWithLateCost(s, r, rule, invented, func() {
			before := r.Metrics().Buckets.SharedDecisions
			passed := peekFirst(s, r, rule, customers[0], 100, 1)
			if counted := r.Metrics().Buckets.SharedDecisions - before; passed > 0 || counted != 100 {
				s.Errorf("%d of 100 requests pass, and SharedDecisions rises by %d; want 0 and 100", passed, counted)
			}
		})
	})
}

// The shared buckets of a daily quota outlast a flood. Status doesn't call the memory full because of
// them, and so the log warns of the next flood too.
func TestFullMemoryEndsWithTheFlood(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r, rule := startSmallAlone(s), bucket.MustRule("api", "1000/day calendar")
		invented, _ := neighbors(r, rule, 0)
		for floods := 1; floods <= 2; floods++ {
			floodWithLateCost(s, r, rule, invented, func() {})
			time.Sleep(time.Hour)
			if m := r.Metrics().Buckets; m.Shared == 0 {
				s.Fatalf("Metrics().Buckets = %+v, want shared buckets that remain", m)
			}
			if e := r.Status().Recent.FullMemoryEpisode; e.SinceLast < 59*time.Minute {
				s.Errorf("FullMemoryEpisode an hour after flood %d = %+v, want the last event at least 59m ago", floods, e)
			}
			if found := warnings(r); len(found) != floods {
				s.Errorf("warnings after flood %d = %q, want one for each flood", floods, found)
			}
		}
	})
}
