package cluster_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/grpcmw"
	"github.com/shoal-dev/shoal/internal/testutil/operator"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/internal/testutil/waittest"
	"github.com/shoal-dev/shoal/test/sim"
)

// withLine runs a test with three replicas, of which the first owns the key.
func withLine(t *testing.T, text string, f func(s *sim.Cluster, rule *bucket.Rule, key string)) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rule := bucket.MustRule("provider", text)
		f(s, rule, s.Replicas[0].KeyOf(rule, 0))
	})
}

// Where a caller runs doesn't decide whether it gets a turn.
func TestLineSharesTurnsAmongReplicas(t *testing.T) {
	sim.Long(t)
	for text, longestWait := range map[string]time.Duration{
		"18/second burst 1; 100 per 20s sliding": 20 * time.Second,
		"18/second burst 1; 100 per 20s fixed":   20 * time.Second,
		"18/second burst 1; 100 per 20s log":     20 * time.Second,
		"100 per 20s burst 20; low priority 20%": 5 * time.Second,
	} {
		t.Run(text, func(t *testing.T) {
			withLine(t, text, func(s *sim.Cluster, rule *bucket.Rule, key string) {
				var groups []*waittest.Backlog
				for _, r := range s.Replicas {
					groups = append(groups, startWorkers(s, r, 6, rule, key, 1))
				}
				time.Sleep(time.Minute - time.Second/2)
				for i, w := range groups {
					w.Stop()
					if turns := w.Len(); turns < 80 || turns > 130 || w.LongestJob() > longestWait {
						s.Errorf("replica %d has %d turns, and waited up to %v; want about 100, and at most %v", i, turns, w.LongestJob(), longestWait)
					}
				}
			})
		})
	}
}

func TestSingleCallerBesideTheOwnersBacklog(t *testing.T) {
	withLine(t, "18/second burst 1; 100 per 20s log", func(s *sim.Cluster, rule *bucket.Rule, key string) {
		startWorkers(s, s.Replicas[0], 20, rule, key, 1)
		time.Sleep(10 * time.Second)
		for range 3 {
			ctx, cancel := context.WithTimeout(s.Context(), 70*time.Second)
			defer cancel()
			began := time.Now()
			if _, err := s.Replicas[1].Wait(ctx, rule, key, 1); err != nil || time.Since(began).Round(time.Second) > 20*time.Second {
				s.Errorf("Wait() = %v after %v, want a turn within 20s", err, time.Since(began))
			}
		}
	})
}

// Takes would use 40 % of a log, and keep a caller of low priority out forever. Later callers still get the rest.
func TestCallerThatNeverFitsHoldsNobodyUp(t *testing.T) {
	sim.Long(t)
	const period = 200 * time.Millisecond
	withLine(t, "100 per 200ms log", func(s *sim.Cluster, rule *bucket.Rule, key string) {
		defer keepTaking(s, s.Replicas[0], rule, key, period/40).Stop()
		time.Sleep(period)
		startWorkers(s, s.Replicas[1], 1, rule.LowPriority(80), key, 1)
		time.Sleep(time.Second)
		later := startWorkers(s, s.Replicas[2], 1, rule, key, 1)
		time.Sleep(period)
		if turns := turnsWithin(10*period, later); turns < 540 {
			s.Errorf("later callers get %d turns in ten periods, want at least 540", turns)
		}
	})
}

// A worker with a large cost stands beside ten with small ones. Both kinds get turns, and use the limit.
func TestLargeCostsBesideSmallOnes(t *testing.T) {
	sim.Long(t)
	for _, text := range []string{"100 per 2s log", "100 per 2s fixed", "100 per 2s sliding", "100 per 2s", "100 per 2s; low priority 20%"} {
		t.Run(text, func(t *testing.T) {
			withLine(t, text, func(s *sim.Cluster, rule *bucket.Rule, key string) {
				small := startWorkers(s, s.Replicas[0], 10, rule, key, 2)
				time.Sleep(time.Second)
				large := startWorkers(s, s.Replicas[1], 1, rule, key, 60)
				time.Sleep(39 * time.Second)
				if l, m := large.Len(), small.Len(); l < 10 || m < 100 || 60*l+2*m < 1600 {
					s.Errorf("%d large and %d small calls in 20 periods, want at least 10 and 100, with 1,600 tokens", l, m)
				}
			})
		})
	}
}

// At low priority under a window, Takes keep a large call out. It must not stop the small ones.
func TestLargeCallOfLowPriorityStopsNoOther(t *testing.T) {
	withLine(t, "100/second sliding", func(s *sim.Cluster, rule *bucket.Rule, key string) {
		defer keepTaking(s, s.Replicas[0], rule, key, time.Second/30).Stop()
		time.Sleep(2 * time.Second)
		startWorkers(s, s.Replicas[1], 1, rule.LowPriority(20), key, 70)
		small := startWorkers(s, s.Replicas[2], 3, rule.LowPriority(20), key, 2)
		if turns := turnsWithin(5*time.Second, small); turns < 100 {
			s.Errorf("%d small calls in 5 s, want about 125", turns)
		}
	})
}

// Two pools of low priority with similar costs get equal turns, even if a power of two lies between the costs.
func TestSimilarCostsOfLowPriorityShareALine(t *testing.T) {
	sim.Long(t)
	for text, costs := range map[string][2]int64{
		"90000 per 6s; 20000000/day calendar": {1000, 1100},
		"1000 per 6s sliding":                 {15, 16},
		"1000 per 6s fixed":                   {70, 120},
	} {
		t.Run(text, func(t *testing.T) {
			withLine(t, text, func(s *sim.Cluster, rule *bucket.Rule, key string) {
				small := startWorkers(s, s.Replicas[1], 5, rule.LowPriority(20), key, costs[0])
				large := startWorkers(s, s.Replicas[2], 5, rule.LowPriority(20), key, costs[1])
				time.Sleep(time.Minute)
				small.Stop()
				large.Stop()
				if m, l := small.Len(), large.Len(); 3*min(m, l) < 2*max(m, l) {
					s.Errorf("the costs %v get %d and %d turns, want about as many", costs, m, l)
				}
			})
		})
	}
}

// A queue is longer than the deadline of its requests. Each is served, or refused at once.
func TestQueueRefusesAtOnce(t *testing.T) {
	withLine(t, "10/second leaky burst 100", func(s *sim.Cluster, rule *bucket.Rule, key string) {
		var served, late atomic.Int64
		offer(s, 500, time.Second/25, 3*time.Second, func(ctx context.Context, r *sim.Replica) error {
			began := time.Now()
			if callQueued(ctx, r, rule, key) == nil {
				served.Add(1)
			} else if time.Since(began) > sim.HedgeDelay {
				late.Add(1)
			}
			return nil
		})
		if served.Load() < 225 || late.Load() > 0 {
			s.Errorf("%d requests are served and %d refused late, want at least 225 and 0", served.Load(), late.Load())
		}
	})
}

// The owner's grants reach a replica after its timeout. Its callers must not stay first and waste every turn.
func TestUnheardCallersHoldNobodyUp(t *testing.T) {
	sim.Long(t)
	for name, wait := range map[string]func(context.Context, *sim.Replica, *bucket.Rule, string) error{"Wait": waitOrQueue, "tickets": waitWithTickets} {
		t.Run(name, func(t *testing.T) {
			withLine(t, "2/second burst 1; policy deny", func(s *sim.Cluster, rule *bucket.Rule, key string) {
				near := startWorkers(s, s.Replicas[1], 10, rule, key, 1)
				waittest.NewBacklog(s).Start(3, func(ctx context.Context, _ int) error {
					if wait(ctx, s.Replicas[2], rule, key) != nil {
						return waittest.ErrDone
					}
					return nil
				})
				time.Sleep(time.Second)
				s.Replicas[2].Host.SetDelay(300 * time.Millisecond)
				defer s.Replicas[2].Host.SetDelay(0)
				if turns := turnsWithin(time.Minute, near); turns < 65 {
					s.Errorf("the others get %d turns of 120, want at least 65", turns)
				}
			})
		})
	}
}

// Requests that are admitted first and charged later must not use what the line waits for.
func TestLateChargesStarveNoWaiter(t *testing.T) {
	sim.Long(t)
	for text, tokens := range map[string]int64{"100/second; slack 20": 1, "100/second": 0} {
		t.Run(text, func(t *testing.T) {
			withLine(t, text, func(s *sim.Cluster, rule *bucket.Rule, key string) {
				w := startWorkers(s, s.Replicas[1], 2, rule, key, 50)
				for range 2000 { // twice the limit, for 10 s
					if d := s.Replicas[2].MustTake(rule, key, tokens); d.Allowed && tokens == 0 {
						_, _ = s.Replicas[2].Settle(s.Context(), d.Receipt, 1)
					}
					time.Sleep(5 * time.Millisecond)
				}
				if turns := w.Len(); turns < 18 {
					s.Errorf("%d turns of 50 tokens in 10 s, want about 20", turns)
				}
			})
		})
	}
}

// The answer to a caller's first request is still on its way when the caller hangs up.
func TestCallerThatHangsUpAtOnceLeavesNoPlace(t *testing.T) {
	for _, text := range []string{"1/minute", "1/minute leaky burst 5"} {
		t.Run(text, func(t *testing.T) {
			withLine(t, text, func(s *sim.Cluster, rule *bucket.Rule, key string) {
				s.Net.SetLatency(10 * time.Millisecond)
				s.Replicas[0].MustTake(rule, key, 1)
				ctx, hangUp := context.WithCancel(s.Context())
				time.AfterFunc(time.Millisecond, hangUp)
				err := waitOrQueue(ctx, s.Replicas[1], rule, key)
				time.Sleep(100 * time.Millisecond)
				if usage, _ := s.Replicas[0].Usage(s.Context(), rule, key); err == nil || usage.Waiting != 0 {
					s.Errorf("under %s, the call returns %v, and %d callers wait; want an error and 0", text, err, usage.Waiting)
				}
			})
		})
	}
}

// Late costs push the turns of a leaky bucket's queue back. Its requests are refused then, and no proxy times out.
func TestQueuedRequestWaitsNoLongerThanTheQueue(t *testing.T) {
	sim.RunReplicas(t, 1, func(s *sim.Cluster) {
		r, rule, began := s.Replicas[0], bucket.MustRule("api", "10/second leaky burst 20"), time.Now()
		time.AfterFunc(time.Second/2, func() { _, _ = r.Adjust(s.Context(), rule, "a", 15) })
		var served atomic.Int64
		offer(s, 20, 0, time.Minute, func(ctx context.Context, _ *sim.Replica) error {
			err := callQueued(ctx, r, rule, "a")
			if err == nil {
				served.Add(1)
			} else if status.Code(err) != codes.ResourceExhausted {
				return err
			}
			return nil
		})
		if took := time.Since(began); took > 2500*time.Millisecond || served.Load() < 8 {
			s.Errorf("%d requests are served, and the last has its answer after %v; want at least 8, within 2.5s", served.Load(), took)
		}
	})
}

// Usage on any replica, and the sum of the metrics, show who waits for a turn or a slot.
func TestBacklogIsVisible(t *testing.T) {
	withLine(t, "60/minute burst 1", func(s *sim.Cluster, paced *bucket.Rule, key string) {
		slots := bucket.MustRule("exports", "1 concurrent")
		ctx, hangUp := context.WithCancel(s.Context())
		for i := range 31 {
			go func() { _, _ = s.Replicas[i%3].Wait(ctx, paced, key, 1) }()
		}
		for i := range 5 {
			go func() { _, _, _ = s.Replicas[i%3].AcquireWait(ctx, slots, key) }()
		}
		expect := func(turns, waitingForSlots int64, forTurn, forSlot time.Duration) {
			s.Helper()
			time.Sleep(time.Second / 2)
			sum := int64(0)
			for _, r := range s.Replicas {
				u, _ := r.Usage(s.Context(), paced, key)
				v, _ := r.Usage(s.Context(), slots, key)
				got := fmt.Sprint(u.Waiting, v.Waiting, u.WaitingTime.Round(time.Second/10), v.WaitingTime.Round(time.Second/10))
				if want := fmt.Sprint(turns, waitingForSlots, forTurn, forSlot); got != want || u.Limits[0].Debt != 0 {
					s.Errorf("%s: the waiting callers and their times are %s, with a debt of %d; want %s, and 0", r.Name(), got, u.Limits[0].Debt, want)
				}
				sum += r.Metrics().Waiting
			}
			if sum != turns+waitingForSlots {
				s.Errorf("the metrics count %d waiting callers, want %d", sum, turns+waitingForSlots)
			}
		}
		expect(30, 4, 30500*time.Millisecond, 500*time.Millisecond)
		hangUp()
		expect(0, 0, 0, 0)
	})
}

// Takes leave too little for the first in line, and calls with short deadlines come behind it.
func TestShortDeadlinesBehindACallerThatNeverFits(t *testing.T) {
	for _, costs := range [][2]int64{{18, 1}, {15, 8}} {
		t.Run(fmt.Sprint(costs), func(t *testing.T) {
			withLine(t, "20 per 200ms log", func(s *sim.Cluster, rule *bucket.Rule, key string) {
				defer keepTaking(s, s.Replicas[0], rule, key, 25*time.Millisecond).Stop()
				time.Sleep(time.Second)
				startWorkers(s, s.Replicas[1], 1, rule, key, costs[0])
				var spoiled int64
				for range 10 { // each burst is a bit more than the log has room for
					refused := offer(s, int(12/costs[1])+1, 0, 500*time.Millisecond, func(ctx context.Context, r *sim.Replica) error {
						_, err := r.Wait(ctx, rule, key, costs[1])
						return err
					})
					spoiled += min(1, refused)
					time.Sleep(time.Second)
				}
				if spoiled > 1 { // the order of simultaneous calls is random, and makes one burst in thousands a period late
					s.Errorf("%d of 10 bursts have refused calls, want at most 1", spoiled)
				}
			})
		})
	}
}

// A line that moved by one place per round trip would be too slow for a crowd with a deadline.
func TestCrowdPassesWithinItsDeadline(t *testing.T) {
	sim.Long(t)
	for text, tt := range map[string]struct {
		calls          int
		block, timeout time.Duration
	}{
		"500/second log":    {1000, 0, 1500 * time.Millisecond},
		"1000/second":       {500, time.Second, 1500 * time.Millisecond},
		"200 per 100ms log": {800, 0, 500 * time.Millisecond},
	} {
		t.Run(text, func(t *testing.T) {
			withLine(t, text, func(s *sim.Cluster, rule *bucket.Rule, key string) {
				s.Net.SetLatency(time.Millisecond)
				if tt.block > 0 {
					setup.Must(s, s.Replicas[0].Block(s.Context(), rule, key, tt.block))
				}
				if refused := offer(s, tt.calls, 0, tt.timeout, waitingFor(rule, key)); refused > 0 {
					s.Errorf("%d of %d calls are refused, want 0", refused, tt.calls)
				}
			})
		})
	}
}

// Under overload, admitted calls have time for their work, and the metrics count each call once.
func TestOverloadOfWaitingCalls(t *testing.T) {
	sim.Long(t)
	for _, text := range []string{"20/second", "20/second; low priority 20%", "20/second log", "20/second leaky burst 100"} {
		t.Run(text, func(t *testing.T) {
			withLine(t, text, func(s *sim.Cluster, rule *bucket.Rule, key string) {
				const calls = 600 // in 10 s
				var admitted, refused atomic.Int64
				unfinished := offer(s, calls, time.Second/60, 2*time.Second, func(ctx context.Context, r *sim.Replica) error {
					if err := callQueued(ctx, r, rule, key, grpcmw.Wait()); err != nil {
						refused.Add(1)
						return nil
					}
					admitted.Add(1)
					time.Sleep(50 * time.Millisecond)
					return ctx.Err()
				})
				if unfinished > 0 || admitted.Load() < 200 {
					s.Errorf("%d of %d admitted calls miss their deadline, want 0 of at least 200", unfinished, admitted.Load())
				}
				allowed, denied := countedAs(s, cluster.Allowed), countedAs(s, cluster.Denied)
				if allowed != admitted.Load() || denied != refused.Load() {
					s.Errorf("the metrics count %d allowed and %d denied calls, want %d and %d", allowed, denied, admitted.Load(), refused.Load())
				}
			})
		})
	}
}

// Whenever a distant caller is first in line, free tokens wait for its request. That costs about 4 % of the rate.
func TestLineReachesTheRateDespiteADistantReplica(t *testing.T) {
	sim.Long(t)
	withLine(t, "100/second log", func(s *sim.Cluster, rule *bucket.Rule, key string) {
		s.Replicas[2].Host.SetDelay(60 * time.Millisecond)
		var groups []*waittest.Backlog
		for _, r := range s.Replicas {
			groups = append(groups, startWorkers(s, r, 6, rule, key, 1))
		}
		if turns := turnsWithin(time.Minute, groups...); turns < 5550 || groups[2].Len() == 0 {
			s.Errorf("%d turns in a minute, %d of them on the distant replica; want about 5,750, and some", turns, groups[2].Len())
		}
	})
}

func TestLineReachesTheRateDespiteACutLink(t *testing.T) {
	sim.Long(t)
	withLine(t, "50/second burst 2; low priority 20%", func(s *sim.Cluster, rule *bucket.Rule, key string) {
		w := startWorkers(s, s.Replicas[1], 6, rule, key, 1)
		s.Net.Cut(s.Replicas[0].Host, s.Replicas[1].Host)
		time.Sleep(5 * time.Second)
		if turns := turnsWithin(10*time.Second, w); turns < 475 {
			s.Errorf("%d turns in 10 s, want about 500", turns)
		}
	})
}

// No call fails, and the backlog goes on within 5 s, if the owner or the first in line is lost.
func TestLineSurvivesItsReplicas(t *testing.T) {
	for how, end := range map[string]func(*sim.Cluster, *sim.Replica){"crashes": (*sim.Cluster).Crash, "is killed": (*sim.Cluster).Kill, "leaves": (*sim.Cluster).Leave} {
		for lost, who := range []string{"the owner", "the first in line"} {
			t.Run(who+" "+how, func(t *testing.T) {
				sim.Long(t)
				withLine(t, "20/second burst 2; low priority 20%", func(s *sim.Cluster, rule *bucket.Rule, key string) {
					first, others, victim := s.Replicas[1], s.Replicas[2], s.Replicas[lost]
					setup.Must(s, first.Block(s.Context(), rule, key, 2*time.Second))
					go func() { _, _ = first.Wait(s.Context(), rule, key, 1) }()
					time.Sleep(time.Second / 2)
					w := startWorkers(s, others, 4, rule, key, 1)
					time.Sleep(time.Second)
					ended := time.Now()
					end(s, victim)
					if turns := turnsWithin(time.Until(ended.Add(2*time.Second)), w); turns == 0 {
						s.Errorf("no turn within 2 s")
					}
					time.Sleep(time.Until(ended.Add(5 * time.Second)))
					if turns := turnsWithin(5*time.Second, w); turns < 95 || turns > 105 {
						s.Errorf("%d turns from 5 to 10 s afterwards, want about 100", turns)
					}
				})
			})
		}
	}
}

// Everybody in line notices a change within about a second, however slowly the line moves.
func TestLineNoticesOverrides(t *testing.T) {
	sim.Long(t)
	for _, change := range []string{"1000/hour log", "mode off"} {
		t.Run(change, func(t *testing.T) {
			withLine(t, "500/hour log", func(s *sim.Cluster, rule *bucket.Rule, key string) {
				s.Net.SetLatency(10 * time.Millisecond)
				s.Replicas[0].MustTake(rule, key, 500)
				changed := time.Now().Add(5 * time.Second)
				time.AfterFunc(time.Until(changed), func() { _ = operator.Change(s.Replicas[0].Node, rule, change) })
				refused := offer(s, 300, 0, 2*time.Hour, waitingFor(rule, key))
				if took := time.Since(changed); refused > 0 || took < 0 || took > 1200*time.Millisecond {
					s.Errorf("%d calls are refused, and the last passes %v after the change; want 0, within 1.2s", refused, took)
				}
			})
		})
	}
}

// The kill switch lets the clients of a service in, and releases no backlog of its own work. An
// override that names the rule releases both.
func TestKillSwitchReleasesOnlyIncomingCalls(t *testing.T) {
	for _, text := range []string{"10/second burst 1", "10/second log"} {
		for _, change := range []string{"mode off", "mode shadow"} {
			t.Run(text+", "+change, func(t *testing.T) {
				sim.RunReplicas(t, 1, func(s *sim.Cluster) {
					r, rule := s.Replicas[0], bucket.MustRule("mail", text)
					incoming := func(ctx context.Context, r *sim.Replica) error {
						return callQueued(ctx, r, rule, "clients", grpcmw.Wait())
					}
					// check starts a backlog of 10 s, and changes a rule, or all rules, after 2 s.
					check := func(name string, call func(context.Context, *sim.Replica) error, changed *bucket.Rule, least, most time.Duration) {
						began := time.Now()
						time.AfterFunc(2*time.Second, func() { _ = operator.Change(r.Node, changed, change) })
						if refused := offer(s, 101, 0, time.Minute, call); refused > 0 || time.Since(began) < least || time.Since(began) > most {
							s.Errorf("%s: %d calls are refused, and the backlog takes %v; want 0, in %v to %v", name, refused, time.Since(began), least, most)
						}
						setup.Must(s, operator.EndAll(r.Node))
					}
					check("Wait under the kill switch", waitingFor(rule, "a"), nil, 10*time.Second, 11*time.Second)
					check("Wait under an override", waitingFor(rule, "b"), rule, 2*time.Second, 3*time.Second)
					check("grpcmw.Wait under the kill switch", incoming, nil, 2*time.Second, 3*time.Second)
				})
			})
		}
	}
}

// Two requests stand in a middleware's queue, and a call of Wait behind them. The first hangs up.
func TestQueuedRequestsHavePlaces(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r, rule := s.StartAlone(), bucket.MustRule("api", "1/second leaky burst 4")
		impatient, hangUp := context.WithCancel(s.Context())
		defer hangUp()
		var callers sync.WaitGroup
		for _, ctx := range []context.Context{s.Context(), impatient, s.Context()} {
			callers.Go(func() { _ = callQueued(ctx, r, rule, "a") })
			time.Sleep(time.Millisecond)
		}
		callers.Go(func() { _, _ = r.Wait(s.Context(), rule, "a", 1) })
		for _, want := range []int64{3, 2} {
			time.Sleep(100 * time.Millisecond)
			if u, _ := r.Usage(s.Context(), rule, "a"); u.Waiting != want || u.Limits[0].Used != 1 {
				s.Errorf("Usage() = %+v, want %d waiting and 1 used", u, want)
			}
			hangUp()
		}
		callers.Wait()
		var decisions int64
		for _, d := range r.Metrics().Decisions {
			decisions += d.Count
		}
		if decisions != 4 {
			s.Errorf("the metrics count %d decisions, want one for each of the 4 callers", decisions)
		}
	})
}
