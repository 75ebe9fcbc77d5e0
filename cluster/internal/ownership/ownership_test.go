package ownership

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/ring"
	"github.com/shoal-dev/shoal/transport"
)

var seeds = flag.Int("ownership.seeds", 1, "the number of random runs of TestBusyCluster")

const day = int64(24 * time.Hour)

// rules are one rule for each algorithm, and a rule with two limits. Each gives 10 tokens a
// day.
var tenPerDay = map[string]*limit.Rule{
	"token bucket":   ruleOf(limit.Spec{Kind: limit.TokenBucket, Count: 10, Per: day, Burst: 10}),
	"fixed window":   ruleOf(limit.Spec{Kind: limit.FixedWindow, Count: 10, Per: day, Burst: 10}),
	"sliding window": ruleOf(limit.Spec{Kind: limit.SlidingWindow, Count: 10, Per: day, Burst: 10}),
	"sliding log":    ruleOf(limit.Spec{Kind: limit.SlidingLog, Count: 10, Per: day, Burst: 10}),
	"two limits": ruleOf(limit.Spec{Kind: limit.TokenBucket, Count: 10, Per: day, Burst: 10},
		limit.Spec{Kind: limit.FixedWindow, Count: 100, Per: day, Burst: 100}),
}

// moves are the ways in which a partition can get another owner.
var moves = map[string]func(g *group, owner *member){
	"leave": (*group).leave,
	"crash": func(g *group, owner *member) {
		g.crash(owner)
		time.Sleep(time.Second)
		g.spread()
	},
	"rolling restart": func(g *group, _ *member) {
		for _, m := range g.living() {
			g.leave(m)
			g.join(m.name)
			time.Sleep(time.Second)
		}
	},
	"owner and standby leave": func(g *group, owner *member) {
		for _, m := range g.living()[:2] {
			g.leave(m)
		}
	},
}

// TestFullBucketsStayFull waits until a bucket is full again, and then moves its partition.
func TestFullBucketsStayFull(t *testing.T) {
	rule := ruleOf(limit.Spec{Kind: limit.TokenBucket, Count: 100, Per: int64(time.Second), Burst: 10000})
	for move, f := range moves {
		t.Run(move, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newGroup(t, 3)
				for i := range 100 {
					g.take(g.all[0], rule, fmt.Sprint(i), 6)
				}
				time.Sleep(time.Second)
				f(g, g.owner("1"))
				g.settle()
				for i := range 100 {
					if got := g.left(rule, fmt.Sprint(i)); got != 10000 {
						t.Errorf("key %d: %d tokens left, want 10000", i, got)
					}
				}
			})
		})
	}
}

// TestBusyCluster charges, refunds and resets keys while replicas join, leave and restart, and
// while calls are slow or lost. Every operation must count exactly once.
func TestBusyCluster(t *testing.T) {
	for seed := range uint64(*seeds) {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup(t, 3)
			random := rand.New(rand.NewPCG(seed, 0))
			g.setFaults(time.Duration(random.IntN(20))*time.Millisecond, 0.05)
			g.running.Go(func() { g.churn(rand.New(rand.NewPCG(seed, 1)), 8) })
			var used [50]int64
			for range 3000 {
				i, requester, n := random.IntN(len(used)), g.any(random), 1+random.Int64N(3)
				switch key := fmt.Sprint(i); {
				case random.IntN(100) == 0:
					g.do(requester, thousand, key, store.Reset, 0)
					used[i] = 0
				case used[i] > n && random.IntN(4) == 0:
					g.do(requester, thousand, key, store.Settle, n)
					used[i] -= n
				case g.take(requester, thousand, key, n):
					used[i] += n
				}
				time.Sleep(time.Millisecond)
			}
			g.checkUsed(thousand, used[:], seed)
		})
	}
}

// One member learns of a newcomer a round of gossip later than the other. Until then it couldn't
// ask the newcomer.
func TestTransferWaitsForGossip(t *testing.T) {
	const gossipInterval = 200 * time.Millisecond
	for name, isLeaving := range map[string]bool{"the owner stays": false, "the owner leaves": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newGroup(t, 2)
				seed, newcomer := g.all[0], g.start("c")
				seed.leaving = isLeaving
				v := viewOf(g.all...)
				newcomer.SetView(v)
				v.Leaving = isLeaving
				seed.SetView(v)
				time.Sleep(gossipInterval)
				if owned := newcomer.Metrics().Owned; owned > 0 {
					t.Errorf("%d partitions have an owner that a member doesn't know", owned)
				}
				g.spread()
				g.settle()
			})
		})
	}
}

// Each answer takes longer than a second. All calls still end.
func TestSlowCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 3)
		g.setFaults(600*time.Millisecond, 0)
		g.take(g.all[0], thousand, "k", 5)
		g.leave(g.owner("k"))
		g.join("d")
		g.settle()
		if left := g.left(thousand, "k"); left != 995 {
			t.Errorf("%d tokens left, want 995", left)
		}
	})
}

// TestSilentReplicas cuts links for up to half a second. Owners, standbys and requesters admit
// requests, and each admission must be charged exactly once.
func TestSilentReplicas(t *testing.T) {
	for seed := range uint64(*seeds) {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup(t, 4)
			random := rand.New(rand.NewPCG(seed, 0))
			g.setFaults(time.Millisecond, 0.05)
			g.running.Go(func() { g.churn(rand.New(rand.NewPCG(seed, 1)), 4) })
			g.running.Go(func() {
				random := rand.New(rand.NewPCG(seed, 2))
				for range 10 {
					a, b := g.any(random), g.any(random)
					g.setCut(a, b, a != b)
					time.Sleep(time.Duration(random.IntN(500)) * time.Millisecond)
					g.setCut(a, b, false)
					time.Sleep(500 * time.Millisecond) // the reports arrive within a second
				}
			})
			var used [50]int64
			for range 5000 {
				i, requester := random.IntN(len(used)), g.any(random)
				g.admit(random, requester, thousand, fmt.Sprint(i))
				used[i]++
				time.Sleep(time.Millisecond)
			}
			g.checkUsed(thousand, used[:], seed)
		})
	}
}

// thousand is a rule that these tests never exhaust.
var thousand = ruleOf(limit.Spec{Kind: limit.TokenBucket, Count: 1000, Per: 1000 * day, Burst: 1000})

// churn lets replicas join, leave and restart.
func (g *group) churn(random *rand.Rand, times int) {
	for range times {
		time.Sleep(time.Duration(random.IntN(1000)) * time.Millisecond)
		if n := len(g.living()); n < 3 || n < 6 && random.IntN(2) == 0 {
			g.join(string(rune('a' + len(g.all))))
		} else {
			g.leave(g.any(random))
		}
	}
}

// checkUsed waits until the group is at rest, and compares the keys 0, 1 and so on.
func (g *group) checkUsed(rule *limit.Rule, used []int64, seed uint64) {
	g.t.Helper()
	time.Sleep(20 * time.Second)
	g.setFaults(time.Millisecond, 0)
	time.Sleep(time.Second)
	g.settle()
	for _, m := range g.all {
		if n := m.Metrics(); n.Forced+n.Merged+n.Suspensions > 0 {
			g.t.Logf("seed %d: %s: %+v", seed, m.name, n)
		}
	}
	for i, want := range used {
		if got := 1000 - g.left(rule, fmt.Sprint(i)); got != want {
			g.t.Errorf("seed %d: key %d has a consumption of %d tokens, want %d", seed, i, got, want)
		}
	}
}

// Replica 1 has sent all partitions to replica 2. Late answers name another owner.
func TestRedirect(t *testing.T) {
	o := New(Config{Self: 1, Store: store.New(store.Config{}), Answers: new(transport.AnswerCache), Now: func() clock.Instant { return 1 }})
	assigned := slices.Repeat([]replica.Incarnation{2}, ring.Partitions)
	o.SetView(replica.View{Members: []replica.Incarnation{1, 2, 3}, Assigned: assigned, Standby: func(int) replica.Incarnation { return 0 }})
	for named, want := range map[replica.Incarnation]replica.Incarnation{0: 2, 1: 2, 2: 2, 3: 3, 4: 2} {
		o.Redirect(0, named)
		if o.Owner(0) != want {
			t.Errorf("after an answer with owner %d: owner %d, want %d", named, o.Owner(0), want)
		}
	}
}
