package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/backchannel"
	"github.com/shoal-dev/shoal/test/sim"
)

// takeAll reports whether a request that costs one token under each of the given rules and keys is
// allowed.
func takeAll(ctx context.Context, r *sim.Replica, requests ...loadRequest) bool {
	var charges []bucket.Charge
	for _, req := range requests {
		charges = append(charges, bucket.Charge{Rule: req.rule, Key: req.key, Tokens: 1})
	}
	all, err := r.TakeAll(ctx, charges)
	return err == nil && all.Allowed()
}

func TestNoReceiptsAfterADeniedTakeAll(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r, rule := s.StartAlone(), bucket.MustRule("api", "10/day")
		time.Sleep(time.Second)
		all, err := r.TakeAll(s.Context(), []bucket.Charge{{Rule: rule, Key: "a", Tokens: 1}, {Rule: rule, Key: "b", Tokens: 11}})
		if err != nil || all[0].Receipt != (bucket.Receipt{}) || all[0].Remaining != 10 {
			t.Errorf("TakeAll()[0] = %+v, %v; want no receipt and 10 remaining", all[0], err)
		}
	})
}

// The buckets of the rules may have one owner, or different ones.
func TestRulesForOneKeyTakeOneRoundTrip(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		s.Start(1, asksOnly)
		s.Settle()
		var rules []*bucket.Rule
		for _, name := range keysOf(10) {
			rules = append(rules, bucket.MustRule(name, "9/day"))
		}
		for i, key := range keysOf(60) {
			var requests []loadRequest
			for _, rule := range rules[:2+i%9] {
				requests = append(requests, loadRequest{rule, key})
			}
			time.Sleep(10 * time.Millisecond)
			began := time.Now()
			if ok := takeAll(s.Context(), s.Replicas[2], requests...); !ok || time.Since(began) > sim.RoundTrip {
				s.Fatalf("%d rules: allowed is %v after %v", len(requests), ok, time.Since(began))
			}
		}
	})
}

// Two owners fail just as a request arrives. Its hedged requests wait neither for each other nor for a
// slow owner, and a late answer charges nothing twice.
func TestRulesForOneKeyHedgeTogether(t *testing.T) {
	for name, fail := range map[string]func(*sim.Cluster, *sim.Replica){
		"both freeze":   func(_ *sim.Cluster, r *sim.Replica) { r.Pause() },
		"one is killed": func(s *sim.Cluster, r *sim.Replica) { s.Kill(r); time.Sleep(10 * sim.RoundTrip) },
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 4, func(s *sim.Cluster) {
				var charges []bucket.Charge
				for _, name := range keysOf(60) {
					charges = append(charges, bucket.Charge{Rule: bucket.MustRule(name, "9/day fixed"), Key: "acme", Tokens: 1})
				}
				frozen := s.Replicas[2]
				fail(s, s.Replicas[3])
				frozen.Pause()
				began := time.Now()
				all, err := s.Replicas[0].TakeAll(s.Context(), charges)
				if took := time.Since(began); err != nil || took > sim.RequestTimeout {
					s.Errorf("TakeAll() = %v after %v, want decisions within %v", err, took, sim.RequestTimeout)
				}
				for _, r := range s.Replicas {
					r.Resume()
				}
				s.Settle()
				time.Sleep(time.Second)
				for i, c := range charges {
					if got, used := all[i].Receipt.Tokens(), charged(s, loadRequest{c.Rule, c.Key}); got != 1 || used != 1 {
						s.Errorf("rule %s: the receipt has %d tokens, and %d are charged; want 1", c.Rule.Name(), got, used)
					}
				}
			})
		})
	}
}

// A silent owner gets half of the timeout before its standby is asked. A new owner that the requester
// doesn't know yet is asked at once, through the former one.
func TestTakeAllHedgesInTime(t *testing.T) {
	for name, test := range map[string]struct {
		happen      func(s *sim.Cluster, worker *sim.Replica)
		least, most time.Duration
	}{
		"frozen owner": {func(s *sim.Cluster, _ *sim.Replica) { s.Replicas[2].Pause() }, 3 * sim.HedgeDelay / 2, 2 * sim.HedgeDelay},
		"unknown owner": {func(s *sim.Cluster, worker *sim.Replica) {
			worker.Host.BlockPackets()
			s.Net.Cut(worker.Host, s.Host(9))
			s.StartOn(s.Host(9))
			time.Sleep(time.Second)
		}, 0, 5 * sim.RoundTrip},
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				worker := s.Start(1, asksOnly)[0]
				s.Settle()
				var requests []loadRequest
				for _, name := range keysOf(60) {
					requests = append(requests, loadRequest{bucket.MustRule(name, "9/day; policy deny"), "acme"})
				}
				test.happen(s, worker)
				began := time.Now()
				ok := takeAll(s.Context(), worker, requests...)
				if took := time.Since(began); !ok || took < test.least || took > test.most {
					s.Errorf("allowed is %v after %v, want true after %v to %v", ok, took, test.least, test.most)
				}
			})
		})
	}
}

// Requests that the middleware queues stand in line, so those behind can move up if one hangs up.
func TestTakeAllGetsAPlaceInLine(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		r, paced := s.Replicas[0], bucket.MustRule("paced", "1/minute leaky burst 9")
		ctx, key := backchannel.WithPurpose(s.Context(), backchannel.Queuing), s.Replicas[1].KeyOf(paced, 0)
		for range 4 {
			takeAll(ctx, r, loadRequest{paced, key}, loadRequest{bucket.MustRule("quota", "9/day"), "acme"})
		}
		if usage, err := r.Usage(s.Context(), paced, key); err != nil || usage.Waiting != 3 {
			s.Errorf("Usage() = %+v, %v; want 3 of the 4 requests in line", usage, err)
		}
	})
}

// A client that has used its own limit asks on many connections. Another client still gets all
// tokens of a key that they share.
func TestRefusedClientHoldsNoSharedTokens(t *testing.T) {
	sim.Long(t)
	for name, timeout := range map[string]time.Duration{"waits": time.Minute, "hangs up": sim.Latency, "hangs up later": 3 * sim.Latency} {
		for _, own := range []string{"10/hour", "10/hour fixed", "10/hour log", "10/hour; slack 2"} {
			t.Run(name+", "+own, func(t *testing.T) {
				sim.RunReplicas(t, 3, func(s *sim.Cluster) {
					perClient, total := bucket.MustRule("client", own), bucket.MustRule("total", "5/minute")
					greedy, shared := loadRequest{perClient, s.Replicas[1].KeyOf(perClient, 0)}, loadRequest{total, s.Replicas[2].KeyOf(total, 0)}
					s.Replicas[1].MustTake(greedy.rule, greedy.key, 10)
					for takeAll(s.Context(), s.Replicas[0], greedy, shared) { // slack admits some more
						s.Replicas[0].MustReset(shared.rule, shared.key)
					}
					time.Sleep(time.Second)
					flood, stop := context.WithCancel(s.Context())
					var connections sync.WaitGroup
					for i := range 200 {
						connections.Go(func() {
							for time.Sleep(time.Duration(i) * 25 * time.Microsecond); flood.Err() == nil; time.Sleep(5 * time.Millisecond) {
								ctx, cancel := context.WithTimeout(flood, timeout)
								takeAll(ctx, s.Replicas[0], greedy, shared)
								cancel()
							}
						})
					}
					for i := range 5 {
						time.Sleep(7 * time.Millisecond)
						if !takeAll(s.Context(), s.Replicas[1], loadRequest{perClient, "polite"}, shared) {
							t.Errorf("request %d of the polite client is denied", i+1)
						}
					}
					stop()
					connections.Wait()
				})
			})
		}
	}
}

// Customers over their hourly limit retry, and a replica fails. Their monthly quota has only the
// admitted requests.
func TestRetriesCostNoQuota(t *testing.T) {
	sim.Long(t)
	for name, happen := range map[string]func(*sim.Cluster){
		"kill":    func(s *sim.Cluster) { s.Kill(s.Replicas[2]) },
		"crash":   func(s *sim.Cluster) { s.Crash(s.Replicas[2]) },
		"restart": func(s *sim.Cluster) { s.Restart(s.Replicas[2]) },
		"slow":    func(s *sim.Cluster) { s.Net.SetLatency(sim.RequestTimeout) },
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				const customers = 12
				quota, hourly := bucket.MustRule("quota", "1000/year"), bucket.MustRule("hourly", "5/hour")
				requesters, end := []*sim.Replica{s.Replicas[0], s.Replicas[1]}, time.Now().Add(8*time.Second)
				var retries sync.WaitGroup
				for c := range customers {
					retries.Go(func() {
						for i, key := 0, fmt.Sprint("customer ", c); time.Now().Before(end); i++ {
							takeAll(context.Background(), requesters[i%2], loadRequest{quota, key}, loadRequest{hourly, key})
							time.Sleep(100 * time.Millisecond)
						}
					})
				}
				time.Sleep(2 * time.Second)
				var taken int64
				for _, d := range slices.Concat(requesters[0].Metrics().Decisions, requesters[1].Metrics().Decisions) {
					if d.Rule == "quota" {
						taken += d.Count
					}
				}
				if taken > customers*(5+2) { // only the first refusal at each requester needs a refund
					t.Errorf("the quota was charged %d times", taken)
				}
				happen(s)
				retries.Wait()
				s.Calm()
				s.Settle()
				time.Sleep(time.Second)
				for c := range customers {
					if tokens := charged(s, loadRequest{quota, fmt.Sprint("customer ", c)}); tokens != 5 {
						t.Errorf("customer %d is charged %d tokens for 5 requests", c, tokens)
					}
				}
			})
		})
	}
}

func asksOnly(c *cluster.Config) { c.AskOnly = true }

// Two charges of one key fit only one by one. The refusals cost nothing under a quota whose owner
// has crashed.
func TestSameKeyTwiceCostsNoQuota(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		requester, own, quota := s.Replicas[0], bucket.MustRule("own", "1/day"), bucket.MustRule("quota", "1000/year")
		twice, paid := loadRequest{own, requester.KeyOf(own, 0)}, loadRequest{quota, s.Replicas[2].KeyOf(quota, 0)}
		s.Crash(s.Replicas[2])
		for range 10 {
			takeAll(s.Context(), requester, twice, twice, paid)
		}
		s.Settle()
		time.Sleep(time.Second)
		if tokens := charged(s, paid); tokens > 0 {
			t.Errorf("%d tokens are charged", tokens)
		}
	})
}

func TestRareRetriesCostNoQuota(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		worker := s.Start(1, asksOnly)[0]
		s.Settle()
		quota, daily := loadRequest{bucket.MustRule("quota", "1000/year"), "acme"}, loadRequest{bucket.MustRule("daily", "5/day fixed"), "acme"}
		for takeAll(s.Context(), worker, quota, daily) {
		}
		s.Net.Partition(sim.Hosts(s.Replicas[:2]), sim.Hosts(s.Replicas[2:]))
		time.Sleep(2 * time.Minute)
		takeAll(s.Context(), worker, quota, daily)
		s.Calm()
		s.SettleWithin(time.Minute, s.Replicas...)
		time.Sleep(time.Second)
		if tokens := charged(s, quota); tokens != 5 {
			t.Errorf("%d tokens are charged for 5 requests", tokens)
		}
	})
}

// A client above its rate is admitted now and then, which ends the denial that the replica
// remembers. Its next refusals still charge nothing, so they need no refunds, which could fail.
func TestClientAboveItsRateNeedsOneRefund(t *testing.T) {
	sim.RunReplicas(t, 1, func(s *sim.Cluster) {
		r := s.Replicas[0]
		quota, rate := loadRequest{bucket.MustRule("quota", "1000/year"), "acme"}, loadRequest{bucket.MustRule("rate", "1/second"), "acme"}
		var admitted, taken int64
		for range 100 {
			if takeAll(s.Context(), r, quota, rate) {
				admitted++
			}
			time.Sleep(100 * time.Millisecond)
		}
		for _, d := range r.Metrics().Decisions {
			if d.Rule == "quota" {
				taken += d.Count
			}
		}
		if admitted != 10 || taken != admitted+1 {
			t.Errorf("the quota was charged %d times for %d admitted requests", taken, admitted)
		}
	})
}

// A Charge without Tokens would limit nothing.
func TestTakeAllRefusesAChargeWithoutTokens(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r, user, team := s.StartAlone(), bucket.MustRule("user", "5/hour"), bucket.MustRule("team", "5/hour")
		ds, err := r.TakeAll(s.Context(), []bucket.Charge{{Rule: user, Key: "ann", Tokens: 1}, {Rule: team, Key: "red"}})
		if !errors.Is(err, bucket.ErrBadCost) || !strings.Contains(err.Error(), `Tokens of the Charge for rule "team"`) {
			s.Errorf("TakeAll() = %v, want ErrBadCost with the field and the rule", err)
		}
		if left := r.Left(user, "ann"); ds.Allowed() || left != 5 {
			s.Errorf("TakeAll() allows: %t, and leaves %d tokens; want a denial that leaves 5", ds.Allowed(), left)
		}
	})
}
