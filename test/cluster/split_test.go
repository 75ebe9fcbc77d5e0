package cluster_test

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/internal/testutil/size"
	"github.com/shoal-dev/shoal/test/sim"
)

// summedRules returns a rule for each algorithm whose counts a merge adds up. No token comes back
// during a test.
func summedRules() (rules []*bucket.Rule) {
	for _, limit := range []string{"1000/8640h", "1000/720h fixed", "1000/720h sliding", "1000/720h log", "1000/month calendar from 15"} {
		rules = append(rules, bucket.MustRule(limit, limit))
	}
	return rules
}

// takeFromEach charges 24 keys under each rule. That is enough for each replica to own some.
func takeFromEach(s *sim.Cluster, r *sim.Replica, rules []*bucket.Rule, tokens int64) {
	s.Helper()
	for _, rule := range rules {
		for _, key := range keysOf(24) {
			if d := r.MustTake(rule, key, tokens); !d.Allowed || d.Degraded {
				s.Fatalf("Take(%q, %q, %d) = %+v, want the owner to allow it", rule.Name(), key, tokens, d)
			}
		}
	}
	time.Sleep(time.Second) // until the standbys have the charges
}

func usageOf(s *sim.Cluster, rule *bucket.Rule, key string) bucket.Usage {
	s.Helper()
	u, err := s.Any().Usage(s.Context(), rule, key)
	setup.Must(s, err)
	return u
}

// wantUsed checks that each key has used from least to most tokens.
func wantUsed(s *sim.Cluster, rules []*bucket.Rule, least, most int64) {
	s.Helper()
	for _, rule := range rules {
		var used []int64
		for _, key := range keysOf(24) {
			used = append(used, usageOf(s, rule, key).Limits[0].Used)
		}
		if slices.Min(used) < least || slices.Max(used) > most {
			s.Errorf("%s: the keys have used %v, want %d to %d", rule.Name(), used, least, most)
		}
	}
}

// divide splits the network, and waits until each side has its owners.
func divide(s *sim.Cluster, sides ...[]*sim.Replica) {
	s.Helper()
	for i, side := range sides {
		for _, other := range sides[:i] {
			s.Net.Partition(sim.Hosts(side), sim.Hosts(other))
		}
	}
	for _, side := range sides {
		s.SettleWithin(time.Minute, side...)
	}
}

func reunite(s *sim.Cluster) {
	s.Helper()
	s.Calm()
	s.SettleWithin(time.Minute, s.Replicas...)
	time.Sleep(5 * time.Second) // until the owners have all siblings
}

func TestSplitAddsUp(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rules := summedRules()
		takeFromEach(s, s.Any(), rules, 200)
		divide(s, s.Replicas[:1], s.Replicas[1:])
		takeFromEach(s, s.Replicas[0], rules, 300)
		takeFromEach(s, s.Replicas[1], rules, 400)
		reunite(s)
		wantUsed(s, rules, 900, 900)

		// A second split adds up too, but causes no debt.
		divide(s, s.Replicas[:2], s.Replicas[2:])
		takeFromEach(s, s.Replicas[0], rules, 70)
		takeFromEach(s, s.Replicas[2], rules, 80)
		reunite(s)
		wantUsed(s, rules, 1000, 1000)
	})
}

func TestThreeSidesAddUp(t *testing.T) {
	sim.Long(t)
	for name, last := range map[string]int{"the first comes last": 0, "the second comes last": 1, "the pair comes last": 2} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 4, func(s *sim.Cluster) {
				rules, sides := chargeThreeSides(s)
				s.Net.HealAll()
				divide(s, sides[last], s.Others(sides[last]...))
				time.Sleep(5 * time.Second) // until the owners have all siblings
				reunite(s)
				wantUsed(s, rules, 900, 900)
			})
		})
	}
}

// If all sides meet at once, B may be merged into A and into C before those two meet. Their sums
// then share B's charges, so the larger one wins.
func TestThreeSidesThatMeetAtOnceLoseOneSideAtMost(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 4, func(s *sim.Cluster) {
		rules, _ := chargeThreeSides(s)
		reunite(s)
		wantUsed(s, rules, 900-300, 900)
	})
}

// chargeThreeSides charges 200 tokens, splits four replicas, and charges 300, 150 and 250.
func chargeThreeSides(s *sim.Cluster) (rules []*bucket.Rule, sides [][]*sim.Replica) {
	rules, sides = summedRules(), [][]*sim.Replica{s.Replicas[:1], s.Replicas[1:2], s.Replicas[2:]}
	takeFromEach(s, s.Any(), rules, 200)
	divide(s, sides...)
	for i, tokens := range []int64{300, 150, 250} {
		takeFromEach(s, sides[i][0], rules, tokens)
	}
	return rules, sides
}

func TestLoneStartAddsUp(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		rules := summedRules()
		takeFromEach(s, s.Any(), rules, 200)
		for _, rule := range rules { // refunds from long before the split don't stop the sum
			for _, key := range keysOf(24) {
				s.Replicas[0].MustRefund(s.Replicas[0].MustTake(rule, key, 1).Receipt)
			}
		}
		time.Sleep(3 * time.Minute)
		for _, r := range s.Replicas {
			s.Net.Cut(r.Host, s.Host(3))
		}
		lone := s.Start(1)[0]
		s.SettleWithin(time.Minute, lone)
		takeFromEach(s, s.Replicas[0], rules, 300)
		takeFromEach(s, lone, rules, 400)
		reunite(s)
		wantUsed(s, rules, 900, 900)
	})
}

// Each side loads the snapshots of the other at the failover, and again every minute.
func TestSplitWithSharedSnapshotsAddsUp(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		s.Start(3, saved(newDisk()))
		s.Settle()
		rules := summedRules()
		takeFromEach(s, s.Any(), rules, 200)
		time.Sleep(maxSaveDelay)
		divide(s, s.Replicas[:1], s.Replicas[1:])
		for range 2 {
			takeFromEach(s, s.Replicas[0], rules, 150)
			takeFromEach(s, s.Replicas[1], rules, 200)
			time.Sleep(70 * time.Second)
		}
		reunite(s)
		wantUsed(s, rules, 900, 900)
	})
}

func TestPenaltiesAddUp(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		rule := bucket.MustRule("penalized", "1/720h fixed; penalty 1000/720h fixed")
		deny := func(r *sim.Replica, times int) {
			for range times {
				r.MustTake(rule, "alice", 1)
			}
			time.Sleep(time.Second)
		}
		s.Any().MustTake(rule, "alice", 1)
		deny(s.Any(), 200)
		divide(s, s.Replicas[:1], s.Replicas[1:])
		deny(s.Replicas[0], 300)
		deny(s.Replicas[1], 400)
		reunite(s)
		if got := usageOf(s, rule, "alice").Penalties[0].Used; got != 900 {
			s.Errorf("the penalty has counted %d denials, want 900", got)
		}
	})
}

// Refunds and resets stop the sum of their own rule, and of no other.
func TestSplitBesideRefundsAndResets(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rules := summedRules()
		logins, reset := bucket.MustRule("logins", "5/hour"), []*bucket.Rule{bucket.MustRule("reset", "1000/720h fixed")}
		takeFromEach(s, s.Any(), slices.Concat(rules, reset), 200)
		divide(s, s.Replicas[:1], s.Replicas[1:])
		takeFromEach(s, s.Replicas[1], slices.Concat(rules, reset), 400)
		for _, key := range keysOf(24) {
			s.Replicas[0].MustReset(reset[0], key)
		}
		for i, key := range keysOf(6000) { // in almost every partition
			r := s.Replicas[i%2]
			r.MustRefund(r.MustTake(logins, key, 1).Receipt)
		}
		takeFromEach(s, s.Replicas[0], slices.Concat(rules, reset), 300)
		reunite(s)
		wantUsed(s, rules, 900, 900)
		wantUsed(s, reset, 400, 600) // a side without a copy has started from zero
	})
}

// Without room for the bases, the larger usage wins.
func TestSplitInFullMemory(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		const maxMemory = 1 << 20
		s.Start(2, func(c *cluster.Config) { c.MaxMemory = maxMemory })
		s.Settle()
		rules, flooded := summedRules()[:3], bucket.MustRule("flooded", "1/720h fixed")
		takeFromEach(s, s.Any(), rules, 200)
		for _, key := range keysOf(12_000) {
			s.Any().MustTake(flooded, key, 1)
		}
		time.Sleep(time.Second)
		divide(s, s.Replicas[:1], s.Replicas[1:])
		takeFromEach(s, s.Replicas[0], rules, 300)
		takeFromEach(s, s.Replicas[1], rules, 400)
		reunite(s)
		wantUsed(s, rules, 600, 900)
		for _, r := range s.Replicas {
			if got := r.Metrics().Buckets.Bytes; got > maxMemory {
				s.Errorf("%s uses %d bytes, want at most %d", r.Name(), got, maxMemory)
			}
		}
	})
}

// A machine is paused with open reservations, which are settled meanwhile.
func TestPausedMachineUndoesNoSettlement(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rules, paused, requester := summedRules(), s.Replicas[0], s.Replicas[1]
		var receipts []bucket.Receipt
		for _, rule := range rules {
			for _, key := range keysOf(24) {
				receipts = append(receipts, requester.MustTake(rule, key, 100).Receipt)
			}
		}
		time.Sleep(time.Second)
		paused.Pause()
		s.Net.Partition(sim.Hosts(s.Replicas[:1]), sim.Hosts(s.Replicas[1:]))
		s.SettleWithin(time.Minute, s.Replicas[1:]...)
		for _, receipt := range receipts {
			if _, err := requester.Settle(s.Context(), receipt, 10); err != nil {
				s.Fatal(err)
			}
		}
		time.Sleep(30 * time.Second)
		paused.Resume()
		reunite(s)
		wantUsed(s, rules, 10, 10)
	})
}

// Of a plain quota, a split loses only the requests of the failover.
func TestSplitUnderLoad(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) { checkSplitUnderLoad(s, s.Replicas[:1]) })
}

// An asker reports the requests of the failover only after the takeover. That must not stop the sum.
func TestSplitUnderLoadWithAskers(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		askers := s.Start(2, func(c *cluster.Config) { c.AskOnly = true })
		s.Settle()
		checkSplitUnderLoad(s, []*sim.Replica{s.Replicas[0], askers[0]})
	})
}

func checkSplitUnderLoad(s *sim.Cluster, side []*sim.Replica) {
	rule := bucket.MustRule("quota", "1000000/month calendar from 15")
	var requests []loadRequest
	for _, key := range keysOf(30) {
		requests = append(requests, loadRequest{rule, key})
	}
	l := startLoad(s, 400*time.Millisecond, requests...)
	time.Sleep(10 * time.Second)
	s.Net.Partition(sim.Hosts(side), sim.Hosts(s.Others(side...)))
	time.Sleep(20 * time.Second)
	reunite(s)
	admitted := l.end().where(allowed)
	time.Sleep(time.Second)
	var lost, extra int64
	for _, req := range requests {
		excess := usageOf(s, rule, req.key).Limits[0].Used - int64(len(admitted.where(about(req))))
		lost, extra = lost+max(0, -excess), extra+max(0, excess)
	}
	facts := promise.Facts{IsSummed: true, Degraded: int64(len(admitted.where(degraded)))}
	s.Logf("of %d charges, %d were degraded, %d are lost and %d are extra", len(admitted), facts.Degraded, lost, extra)
	if most := min(promise.Split.Forgotten(facts), int64(len(admitted))*3/100); lost > most || extra > 0 {
		s.Errorf("%d charges are lost and %d are extra, want at most %d and 0", lost, extra, most)
	}
}

// Each takeover keeps a base, and sends it to the new standby. With -v, the test prints what that
// costs.
func TestCostOfCrash(t *testing.T) {
	size.Nightly(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		const keys = 300_000
		rule := bucket.MustRule("quota", "1000/month calendar from 15")
		var requesters sync.WaitGroup
		for some := range slices.Chunk(keysOf(keys), 1000) {
			requesters.Go(func() {
				for _, key := range some {
					s.Replicas[0].MustTake(rule, key, 1)
				}
			})
		}
		requesters.Wait()
		time.Sleep(time.Second)
		totals := func() (memory, copied int64) {
			for _, r := range s.Replicas {
				memory, copied = memory+int64(r.Metrics().Buckets.Bytes), copied+r.Status().Ownership.CopiedBytes
			}
			return memory, copied
		}
		s.Kill(s.Replicas[2])
		_, copiedBefore := totals()
		s.Settle()
		time.Sleep(5 * time.Second)
		memory, copied := totals()
		s.Logf("the survivors use %d bytes, and have copied %d", memory, copied-copiedBefore)
		if most := int64(2 * keys * 80); memory > most {
			s.Errorf("the survivors use %d bytes, want at most %d", memory, most)
		}
	})
}
