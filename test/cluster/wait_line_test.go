package cluster_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/grpcmw"
	"github.com/shoal-dev/shoal/internal/testutil/operator"
	"github.com/shoal-dev/shoal/test/sim"
)

// In these tests the owner can't assign turns in advance, so the callers of Wait stand in line. The
// first replica owns the key.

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
				var groups []*workers
				for _, r := range s.Replicas {
					groups = append(groups, startWorkers(s, r, 6, rule, key, 1))
				}
				time.Sleep(time.Minute - time.Second/2)
				for i, w := range groups {
					w.stop()
					if turns := w.turns.Load(); turns < 80 || turns > 130 || w.longestWait > longestWait {
						s.Errorf("replica %d has %d turns, and waited up to %v; want about 100, and at most %v", i, turns, w.longestWait, longestWait)
					}
				}
			})
		})
	}
}

func TestSingleCallerBesideTheOwnersBacklog(t *testing.T) {
	withLine(t, "18/second burst 1; 100 per 20s log", func(s *sim.Cluster, rule *bucket.Rule, key string) {
		defer startWorkers(s, s.Replicas[0], 20, rule, key, 1).stop()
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

// Takes use 40 % of a log, and keep the caller that has arrived first out forever. Later callers
// still get the rest.
func TestCallerThatNeverFitsHoldsNobodyUp(t *testing.T) {
	sim.Long(t)
	for name, tt := range map[string]struct {
		period          time.Duration
		options         string // of the first caller's rule
		cost, laterCost int64
	}{
		"a large cost":                     {10 * time.Second, "", 80, 1},
		"a large cost under a short log":   {200 * time.Millisecond, "", 80, 1},
		"low priority under a short log":   {200 * time.Millisecond, "; low priority 80%", 1, 1},
		"a cost in the line of the others": {10 * time.Second, "", 63, 32},
	} {
		t.Run(name, func(t *testing.T) {
			text := fmt.Sprintf("100 per %v log", tt.period)
			withLine(t, text, func(s *sim.Cluster, rule *bucket.Rule, key string) {
				defer keepTaking(s.Replicas[0], rule, key, tt.period/40)()
				time.Sleep(tt.period)
				defer startWorkers(s, s.Replicas[1], 1, bucket.MustRule(rule.Name(), text+tt.options), key, tt.cost).stop()
				time.Sleep(time.Second)
				later := startWorkers(s, s.Replicas[2], 1, rule, key, tt.laterCost)
				defer later.stop()
				time.Sleep(tt.period)
				want := 60 / tt.laterCost * 10 * 9 / 10
				if turns := turnsWithin(10*tt.period, later); turns < want {
					s.Errorf("later callers get %d turns in ten periods, want at least %d", turns, want)
				}
			})
		})
	}
}

// The first in line never fits, and calls with almost the same cost stand behind it.
func TestShortDeadlinesBehindACallerThatNeverFits(t *testing.T) {
	for _, costs := range [][2]int64{{18, 1}, {15, 8}} {
		t.Run(fmt.Sprint(costs), func(t *testing.T) {
			withLine(t, "20 per 200ms log", func(s *sim.Cluster, rule *bucket.Rule, key string) {
				defer keepTaking(s.Replicas[0], rule, key, 25*time.Millisecond)()
				time.Sleep(time.Second)
				defer startWorkers(s, s.Replicas[1], 1, rule, key, costs[0]).stop()
				for range 10 { // each burst is a bit more than the log has room for
					refused := offer(s, int(12/costs[1])+1, 0, 500*time.Millisecond, func(ctx context.Context, r *sim.Replica) error {
						_, err := r.Wait(ctx, rule, key, costs[1])
						return err
					})
					if refused > 0 {
						s.Errorf("%d calls are refused, want 0", refused)
					}
					time.Sleep(time.Second)
				}
			})
		})
	}
}

// The line moves by one place per round trip, which is too slow for a crowd with a deadline.
func TestCrowdPassesFasterThanTheLineMoves(t *testing.T) {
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
				if err := s.Replicas[0].Block(s.Context(), rule, key, tt.block); err != nil {
					s.Fatal(err)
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
					if err := callQueued(ctx, r, rule, key); err != nil {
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

// callQueued passes a call through an interceptor with the option Wait.
func callQueued(ctx context.Context, r *sim.Replica, rule *bucket.Rule, key string) error {
	interceptor := grpcmw.New(r.Node, grpcmw.Const(key)).With(rule, grpcmw.Wait()).Unary()
	_, err := interceptor(ctx, nil, &grpc.UnaryServerInfo{}, func(context.Context, any) (any, error) { return nil, nil })
	return err
}

// Whenever a distant caller is first in line, free tokens wait for its request. That costs about 4 %
// of the rate, and would cost 10 % if the others didn't keep asking. The log admits its calls in
// bursts of 100 at random delays, so it takes a minute to tell these two apart.
func TestLineReachesTheRateDespiteADistantReplica(t *testing.T) {
	sim.Long(t)
	withLine(t, "100/second log", func(s *sim.Cluster, rule *bucket.Rule, key string) {
		s.Replicas[2].Host.SetDelay(60 * time.Millisecond)
		var groups []*workers
		for _, r := range s.Replicas {
			w := startWorkers(s, r, 6, rule, key, 1)
			defer w.stop()
			groups = append(groups, w)
		}
		if turns := turnsWithin(time.Minute, groups...); turns < 5550 || groups[2].turns.Load() == 0 {
			s.Errorf("%d turns in a minute, %d of them on the distant replica; want about 5,750, and some", turns, groups[2].turns.Load())
		}
	})
}

func TestLineReachesTheRateDespiteACutLink(t *testing.T) {
	sim.Long(t)
	withLine(t, "50/second burst 2; low priority 20%", func(s *sim.Cluster, rule *bucket.Rule, key string) {
		w := startWorkers(s, s.Replicas[1], 6, rule, key, 1)
		defer w.stop()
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
					if err := first.Block(s.Context(), rule, key, 2*time.Second); err != nil {
						s.Fatal(err)
					}
					go func() { _, _ = first.Wait(s.Context(), rule, key, 1) }()
					time.Sleep(time.Second / 2)
					w := startWorkers(s, others, 4, rule, key, 1)
					defer w.stop()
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
			withLine(t, "1/hour log", func(s *sim.Cluster, rule *bucket.Rule, key string) {
				s.Net.SetLatency(10 * time.Millisecond)
				s.Replicas[0].MustTake(rule, key, 1)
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
					incoming := func(ctx context.Context, r *sim.Replica) error { return callQueued(ctx, r, rule, "clients") }
					// check starts a backlog of 10 s, and changes a rule, or all rules, after 2 s.
					check := func(name string, call func(context.Context, *sim.Replica) error, changed *bucket.Rule, least, most time.Duration) {
						began := time.Now()
						time.AfterFunc(2*time.Second, func() { _ = operator.Change(r.Node, changed, change) })
						if refused := offer(s, 101, 0, time.Minute, call); refused > 0 || time.Since(began) < least || time.Since(began) > most {
							s.Errorf("%s: %d calls are refused, and the backlog takes %v; want 0, in %v to %v", name, refused, time.Since(began), least, most)
						}
						if err := operator.EndAll(r.Node); err != nil {
							s.Fatal(err)
						}
					}
					check("Wait under the kill switch", waitingFor(rule, "a"), nil, 10*time.Second, 11*time.Second)
					check("Wait under an override", waitingFor(rule, "b"), rule, 2*time.Second, 3*time.Second)
					check("grpcmw.Wait under the kill switch", incoming, nil, 2*time.Second, 3*time.Second)
				})
			})
		}
	}
}
