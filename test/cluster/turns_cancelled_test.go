package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/internal/testutil/size"
	"github.com/shoal-dev/shoal/internal/testutil/waittest"
	"github.com/shoal-dev/shoal/test/sim"
	"github.com/shoal-dev/shoal/test/simnet"
)

// farLink is a latency at which a receipt's time is late by more than a turn of 10/second.
const farLink = 60 * time.Millisecond

// leastCalls returns 95 % of the ideal calls. Across a far link it is 85 %: a turn that is cancelled within
// about 0.3 s of its time can't reach another caller, and a tenth of the callers hang up that late.
func leastCalls(ideal int, latency time.Duration) int {
	if latency == farLink {
		return ideal * 85 / 100
	}
	return (ideal*95 + 99) / 100
}

// strictProvider returns a provider that judges its calls by a token bucket. A call may be early by the jitter.
func strictProvider(interval time.Duration, burst int64, jitter time.Duration) *waittest.Provider {
	return &waittest.Provider{Tokens: waittest.TokenBucket(interval, burst, jitter)}
}

// wantCalls fails the test if a provider has refused a call, or has accepted too few.
func wantCalls(s *sim.Cluster, p *waittest.Provider, least int) {
	s.Helper()
	s.Logf("%d calls", p.Accepted.Len())
	if p.Accepted.Len() < least || p.Refused.Len() > 0 {
		s.Errorf("%d calls within the limit and %d above it, want at least %d and none", p.Accepted.Len(), p.Refused.Len(), least)
	}
}

// callInTurn waits for a turn, and calls a provider. An error ends only the worker.
func callInTurn(ctx context.Context, r *sim.Replica, rule *bucket.Rule, key string, tokens int64, p *waittest.Provider) error {
	if _, err := r.Wait(ctx, rule, key, tokens); err != nil {
		return waittest.ErrDone
	}
	p.Call(tokens)
	return nil
}

// 60 callers hang up after 0.1 to 8 s, without a deadline that would tell the owner, and come back.
func TestImpatientCallersKeepTheProviderBusy(t *testing.T) {
	sim.Long(t)
	for _, limit := range []string{"10/second burst 1", "10/second burst 1; 500/day fixed", "10/second leaky burst 100"} {
		for _, latency := range []time.Duration{sim.Latency, farLink} {
			t.Run(fmt.Sprint(limit, " across ", latency), func(t *testing.T) {
				sim.RunReplicas(t, 3, func(s *sim.Cluster) {
					s.Net.SetLatency(latency)
					rule := bucket.MustRule("provider", limit)
					key, requesters := s.Replicas[0].KeyOf(rule, 0), s.Replicas[1:] // so all calls are equally late
					provider := strictProvider(time.Second/10, 1, time.Millisecond)
					callers := waittest.NewBacklog(s)
					for range 60 {
						start := time.Now().Add(rand.N(time.Second / 10))
						callers.Start(1, func(ctx context.Context, i int) error {
							time.Sleep(time.Until(start))
							ctx, hangUp := context.WithCancel(ctx)
							defer hangUp()
							defer time.AfterFunc(100*time.Millisecond+rand.N(7900*time.Millisecond), hangUp).Stop()
							if waitOrQueue(ctx, requesters[i%2], rule, key) == nil {
								provider.Call(1)
							}
							return nil
						})
					}
					time.Sleep(time.Second) // the first call had no turn to wait for, so it wasn't as late
					before := provider.Accepted.Len()
					time.Sleep(40 * time.Second)
					wantCalls(s, provider, before+leastCalls(400, latency))
				})
			})
		}
	}
}

// Each replica has 25 workers, so the queue is 37 s long, and a deploy cancels all of it.
func TestPoolGoesOnThroughADeploy(t *testing.T) {
	sim.Long(t)
	for _, latency := range []time.Duration{sim.Latency, farLink} {
		t.Run(fmt.Sprint(latency), func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				s.Net.SetLatency(latency)
				rule := bucket.MustRule("provider", "2/second burst 1")
				provider := strictProvider(time.Second/2, 1, 7*latency)
				work := func(r *sim.Replica) {
					waittest.NewBacklog(s).Start(25, func(ctx context.Context, _ int) error { return callInTurn(ctx, r, rule, "a", 1, provider) })
				}
				for _, r := range s.Replicas {
					work(r)
				}
				time.Sleep(10 * time.Second)
				wantCalls(s, provider, 19)
				began, before := time.Now(), provider.Accepted.Len()
				for _, old := range s.Others() {
					work(s.Join())
					s.Leave(old)
					s.Settle()
				}
				time.Sleep(time.Until(began.Add(72 * time.Second)))
				wantCalls(s, provider, before+leastCalls(144, latency))
			})
		})
	}
}

// A deploy ends the callers of 24 keys, while their buckets move.
func TestDeployLeavesNoKeyLocked(t *testing.T) {
	sim.Long(t)
	for _, latency := range []time.Duration{sim.Latency, farLink} {
		t.Run(fmt.Sprint(latency), func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				s.Net.SetLatency(latency)
				rule, keys := bucket.MustRule("provider", "1/5m burst 1"), keysOf(24)
				var callers sync.WaitGroup
				for i := range 9 {
					for _, key := range keys {
						r := s.Replicas[i%3]
						callers.Go(func() { _, _ = r.Wait(s.Context(), rule, key, 1) })
					}
					time.Sleep(time.Second / 2)
				}
				s.Deploy()
				callers.Wait()
				time.Sleep(time.Second)
				for _, key := range keys {
					if d := s.Any().MustTake(rule, key, 1); d.RetryAfter > 5*time.Minute {
						t.Errorf("the next turn of %s is in %v, want at most 5m", key, d.RetryAfter)
					}
				}
			})
		})
	}
}

// Callers come and hang up between deploys, crashes and splits, and no turn is given twice.
//
// The search leaves out two accepted prices: only the larger side of a split has callers, and no call leaves
// between the last copy to a standby and the end of a failover.
func TestRandomFaultsGiveNoTurnTwice(t *testing.T) {
	sim.Long(t)
	for seed := range size.Of[uint64](2, 2, 40) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				if seed%2 == 1 {
					s.Net.SetLatency(farLink)
				}
				q := newRandomQueues(s, seed)
				faults := []func(){q.deploy, q.crash, q.split}
				q.random.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
				for _, fault := range faults {
					q.churn(s.Replicas)
					fault()
				}
				q.churn(s.Replicas)
				q.callers.Wait()
				for _, k := range q.keys {
					wantCalls(s, k.provider, 7) // each caller that stays gets a turn; the seed decides how many stay
				}
			})
		})
	}
}

type randomQueues struct {
	*sim.Cluster
	random  *rand.Rand
	keys    []pacedKey
	callers sync.WaitGroup
	hangUps []context.CancelFunc
}

type pacedKey struct {
	rule     *bucket.Rule
	key      string
	burst    int64
	provider *waittest.Provider
}

func newRandomQueues(s *sim.Cluster, seed uint64) *randomQueues {
	q := &randomQueues{Cluster: s, random: rand.New(rand.NewPCG(seed, 0))}
	for _, tt := range []struct {
		limit string
		burst int64
	}{{"30/minute burst 1", 1}, {"30/minute burst 2", 2}, {"30/minute leaky burst 500", 1}, {"30/minute burst 1; 9999/day fixed", 1}} {
		for _, key := range keysOf(2) {
			provider := strictProvider(2*time.Second, tt.burst, time.Second)
			q.keys = append(q.keys, pacedKey{bucket.MustRule(fmt.Sprint("provider ", len(q.keys)), tt.limit), key, tt.burst, provider})
		}
	}
	return q
}

// churn adds callers at the given replicas, and lets callers hang up wherever they are.
func (q *randomQueues) churn(replicas []*sim.Replica) {
	for range 100 {
		k, r := q.keys[q.random.IntN(len(q.keys))], replicas[q.random.IntN(len(replicas))]
		tokens := 1 + q.random.Int64N(k.burst)
		ctx, hangUp := context.WithCancel(q.Context())
		q.hangUps = append(q.hangUps, hangUp)
		q.callers.Go(func() {
			_, err := r.Wait(ctx, k.rule, k.key, tokens)
			if err == nil {
				k.provider.Call(tokens)
			} else if !errors.Is(err, context.Canceled) && !errors.Is(err, bucket.ErrClosed) {
				q.Errorf("Wait() = %v", err)
			}
		})
		time.Sleep(time.Duration(q.random.IntN(10)) * time.Millisecond)
		q.hangUp(q.random.IntN(2))
	}
	q.hangUp(15)
	time.Sleep(time.Second)
}

// hangUp ends n of the recent callers.
func (q *randomQueues) hangUp(n int) {
	for range min(n, len(q.hangUps)) {
		i := len(q.hangUps) - 1 - q.random.IntN(min(len(q.hangUps), 100))
		q.hangUps[i]()
		q.hangUps = slices.Delete(q.hangUps, i, i+1)
	}
}

// pauseCalls blocks all keys for longer than a failover takes, and waits until the standbys know.
func (q *randomQueues) pauseCalls() {
	for _, k := range q.keys {
		setup.Must(q, q.pick().Block(q.Context(), k.rule, k.key, sim.SettlePeriod))
	}
	time.Sleep(time.Second)
}

func (q *randomQueues) pick() *sim.Replica { return q.Replicas[q.random.IntN(len(q.Replicas))] }

func (q *randomQueues) deploy() {
	q.Start(1)
	q.churn(q.Ready()) // while the buckets move
	q.Settle()
	q.Leave(q.pick())
	q.Settle()
}

// crash ends a replica that has just taken partitions over, so that they go back to their former owners.
func (q *randomQueues) crash() {
	r := q.Join()
	q.churn(q.Replicas)
	q.pauseCalls()
	q.Crash(r)
	q.hangUp(8)
	q.Settle()
}

func (q *randomQueues) split() {
	alone := q.pick()
	others := q.Others(alone)
	q.hangUp(len(q.hangUps))
	q.churn(others)
	q.pauseCalls()
	q.Net.Partition([]*simnet.Host{alone.Host}, sim.Hosts(others))
	q.hangUp(8)
	q.SettleWithin(sim.SettlePeriod, others...)
	q.churn(others)
	q.Net.HealAll()
	q.hangUp(8)
	q.SettleWithin(4*sim.SettlePeriod, q.Replicas...)
}

// An override changes one of two limits under a backlog, and ends. The other limit must hold throughout.
func TestChangedLimitGivesNoTurnTwice(t *testing.T) {
	sim.Long(t)
	for _, change := range []string{"60/minute burst 4", "180/minute burst 4"} {
		t.Run(change, func(t *testing.T) {
			sim.RunReplicas(t, 1, func(s *sim.Cluster) {
				r, rule := s.Replicas[0], bucket.MustRule("provider", "120/minute burst 4; 200/2m burst 6")
				workers := waittest.NewBacklog(s)
				var providers []*waittest.Provider
				for seed, key := range keysOf(20) {
					provider := strictProvider(600*time.Millisecond, 6, time.Millisecond)
					providers = append(providers, provider)
					for i := range uint64(20) {
						random := rand.New(rand.NewPCG(uint64(seed), i))
						workers.Start(1, func(ctx context.Context, _ int) error {
							time.Sleep(time.Duration(random.Int64N(int64(time.Second))))
							return callInTurn(ctx, r, rule, key, 1+random.Int64N(4), provider)
						})
					}
				}
				time.Sleep(40 * time.Second)
				override := cluster.Override{Rule: "provider", AllKeys: true, Change: change, By: "test", Until: time.Now().Add(8 * time.Second)}
				if _, err := r.Override(s.Context(), override); err != nil {
					t.Error(err)
				}
				time.Sleep(130 * time.Second)
				workers.Stop()
				for _, provider := range providers {
					wantCalls(s, provider, 50) // 30 come before the change
				}
			})
		})
	}
}
