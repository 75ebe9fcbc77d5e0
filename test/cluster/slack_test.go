package cluster_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

var slackReplicas = flag.Int("slack-replicas", 3, "the size of the cluster in TestSlackAtScale")

// rush sends requests for one key to some replicas at the same moment, and counts those that pass.
func rush(replicas []*sim.Replica, rule *bucket.Rule, key string, each int) int64 {
	var passed atomic.Int64
	var wg sync.WaitGroup
	for _, r := range replicas {
		wg.Go(func() {
			for range each {
				if r.MustTake(rule, key, 1).Allowed {
					passed.Add(1)
				}
			}
		})
	}
	wg.Wait()
	return passed.Load()
}

func TestSlackAtScale(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		s.Start(*slackReplicas)
		s.SettleWithin(2*time.Minute, s.Replicas...)
		const burst, slack, length = 1000, 100, 12 * time.Second
		rule := bucket.MustRule("api", "1000/minute; slack 100")
		replicas, owner := s.Replicas, s.Replicas[0]
		allowance := slack/len(replicas) + 1

		// A timed attacker has a small bucket that refills several times during the test.
		quick := bucket.MustRule("quick", "200 per 3 seconds; slack 100")
		attacks := map[string]struct {
			rule   *bucket.Rule
			pause  time.Duration
			drains bool // it empties the bucket at the owner, so that no other replica learns of that
		}{
			"spread":         {rule, 200 * time.Millisecond, false},
			"drain":          {rule, time.Second, true},
			"half a refill":  {quick, 1500 * time.Millisecond, true},
			"after a refill": {quick, 3010 * time.Millisecond, true},
			"after the debt": {quick, 4510 * time.Millisecond, true},
		}
		var wg sync.WaitGroup
		keys := 0
		for name, a := range attacks {
			keys++
			key, limit := owner.KeyOf(a.rule, keys), a.rule.Limits()[0]
			wg.Go(func() {
				rate := float64(limit.Count) / limit.Per.Seconds()
				var used, worst float64 // of a single replica's bucket
				for began, last := time.Now(), time.Now(); time.Since(began) < length; time.Sleep(a.pause) {
					used = max(0, used-rate*time.Since(last).Seconds())
					last = time.Now()
					if a.drains {
						d, _ := owner.TakeAtMost(s.Context(), a.rule, key, burst)
						used += float64(d.Receipt.Tokens())
					}
					used += float64(rush(replicas, a.rule, key, allowance+1))
					worst = max(worst, used-rate*time.Since(last).Seconds()-float64(limit.Count))
				}
				s.Logf("%s: %.0f tokens over", name, worst)
				if worst > slack || a.drains && worst < slack/2 {
					s.Errorf("%s: %.1f tokens over, with a slack of %d", name, worst, slack)
				}
			})
		}

		// No token of this limit returns, so the end shows whether each was charged once.
		counted := bucket.MustRule("counted", "100000/year fixed; slack 100")
		var passed int64
		wg.Go(func() {
			for range 10 {
				passed += rush(replicas, counted, "key", 2)
				time.Sleep(length / 10)
			}
		})

		// 100 requests a second at each replica. A tenth is for keys that have used up their burst,
		// and ask for 1.5 times their limit.
		var all, atOnce atomic.Int64
		heavy := max(1, len(replicas)*10/25)
		for i := range heavy {
			owner.MustTake(rule, fmt.Sprint("heavy ", i), burst)
		}
		for i, r := range replicas {
			wg.Go(func() {
				random := rand.New(rand.NewPCG(uint64(i), 1))
				zipf := rand.NewZipf(random, 1.01, float64(10*heavy), uint64(1000*len(replicas)))
				for n := range int(length / (10 * time.Millisecond)) {
					key := fmt.Sprint(zipf.Uint64())
					if random.IntN(10) == 0 {
						key = fmt.Sprint("heavy ", random.IntN(heavy))
					}
					began := time.Now()
					d := r.MustTake(rule, key, 1)
					if !d.Allowed && !strings.HasPrefix(key, "heavy") {
						s.Errorf("request %d: key %s is denied far from its limit", n, key)
					}
					all.Add(1)
					if time.Since(began) == 0 {
						atOnce.Add(1)
					}
					time.Sleep(10*time.Millisecond - time.Since(began))
				}
			})
		}
		wg.Wait()
		share := 100 * float64(atOnce.Load()) / float64(all.Load())
		s.Logf("%d replicas: %.1f %% of %d requests didn't wait", len(replicas), share, all.Load())
		if share < 84 {
			s.Errorf("only %.1f %% of the requests didn't wait", share)
		}
		time.Sleep(time.Duration(len(replicas)+2) * 100 * time.Millisecond)
		if charged := 100000 - owner.Left(counted, "key"); charged != passed {
			s.Errorf("%d tokens passed, and %d are charged", passed, charged)
		}
	})
}

func TestSlackRefundsAtEveryStageOfTheReport(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		owner, requester := s.Replicas[0], s.Replicas[1]
		for i, limit := range []string{"1000/year", "1000/day fixed", "1000/day sliding"} {
			rule := bucket.MustRule(fmt.Sprint("api", i), limit+"; slack 90")
			for n, c := range []struct {
				tokens int64 // more than 15 are reported at once
				after  time.Duration
			}{{5, 0}, {20, 0}, {20, sim.Latency / 2}, {20, sim.Latency * 3 / 2}, {5, time.Second}} {
				key := owner.KeyOf(rule, n)
				d := requester.MustTake(rule, key, c.tokens)
				time.Sleep(c.after)
				settled, err := requester.Settle(s.Context(), d.Receipt, 2)
				if !d.BySlack || d.Remaining != 0 || err != nil {
					s.Fatalf("Take() = %+v, Settle() = %v; want BySlack with 0 remaining, and no error", d, err)
				}
				requester.MustRefund(settled.Receipt)
				time.Sleep(time.Second)
				// A token bucket refunds a little less with each moment, and Left rounds down.
				if left := owner.Left(rule, key); left < 999 || i > 0 && left != 1000 {
					s.Errorf("%s, %+v: %d tokens are left", limit, c, left)
				}
			}
		}
	})
}

func TestSlackUnderBlocksAndShortDeadlines(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 4, func(s *sim.Cluster) {
		rule := bucket.MustRule("api", "1000/year; slack 100")
		owner, requester := s.Replicas[0], s.Replicas[1]
		blocked, usedUp := owner.KeyOf(rule, 0), owner.KeyOf(rule, 1)
		owner.MustTake(rule, usedUp, 1000)
		setup.Must(s, requester.Block(s.Context(), rule, blocked, 24*time.Hour))
		for key, want := range map[string]int{blocked: 50, usedUp: 75} { // the allowances of those who don't know
			passed := 0
			for i := range 2000 {
				ctx, cancel := context.WithTimeout(s.Context(), time.Microsecond)
				if d, err := s.Replicas[i%4].Take(ctx, rule, key, 1); err == nil && d.Allowed {
					passed++
				}
				cancel()
				time.Sleep(time.Duration(i/400) * time.Millisecond)
			}
			if passed > want || passed < want/2 {
				s.Errorf("%s: %d requests passed, want up to %d", key, passed, want)
			}
		}
		owner.MustReset(rule, blocked)
		time.Sleep(sim.DenialTTL)
		if first, second := requester.MustTake(rule, blocked, 1), requester.MustTake(rule, blocked, 1); first.BySlack || !second.BySlack {
			s.Errorf("after a reset: %+v, then %+v", first, second)
		}
		if d := requester.MustTake(rule.LowPriority(20), blocked, 1); d.BySlack {
			s.Error("a request of low priority was admitted by slack")
		}
	})
}

func TestSlackIsReportedInOneFrameAndAtClose(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		rule := bucket.MustRule("api", "1000/year; slack 100")
		owner, requester := s.Replicas[0], s.Replicas[1]
		before := requester.Status().Traffic.Frames.Count()
		for n := range 50 {
			requester.MustTake(rule, owner.KeyOf(rule, n), 1)
		}
		time.Sleep(300 * time.Millisecond)
		if m := requester.Status(); m.Traffic.Frames.Count() != before+1 || m.Slack.Keys != 0 {
			s.Errorf("sent %d frames, Slack = %+v; want 1 frame and no keys", m.Traffic.Frames.Count()-before, m.Slack)
		}
		key := owner.KeyOf(rule, 0)
		requester.MustTake(rule, key, 7)
		s.Leave(requester)
		if left := owner.Left(rule, key); left != 992 {
			s.Errorf("%d tokens are left, want 992", left)
		}
	})
}

func TestSlackEndsWithASilenceAndReturnsAfterIt(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rule := bucket.MustRule("api", "1000/year; slack 90; policy deny")
		owner, requester := s.Replicas[0], s.Replicas[1]
		key := owner.KeyOf(rule, 0)
		s.Net.Partition(sim.Hosts(s.Replicas[:1]), sim.Hosts(s.Replicas[1:]))
		bySlack := 0
		for range 90 {
			if requester.MustTake(rule, key, 1).BySlack {
				bySlack++
			}
			time.Sleep(8 * time.Millisecond)
		}
		s.Net.HealAll()
		s.Settle()
		time.Sleep(2 * time.Second)
		if left := owner.Left(rule, key); bySlack != 30 || left != 910 {
			s.Errorf("%d requests by slack, and %d tokens left; want 30 and 910", bySlack, left)
		}
		if d := requester.MustTake(rule, key, 1); !d.BySlack {
			s.Errorf("no allowance after the silence: %+v", d)
		}
	})
}

func TestTooLittleSlackIsLoggedOnce(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		r := s.Replicas[0]
		for i := range 100 {
			r.MustTake(bucket.MustRule("small", "10/second; slack 2"), fmt.Sprint(i), 1)
			r.MustTake(bucket.MustRule("large", "10/second; slack 3"), fmt.Sprint(i), 1)
		}
		if n := strings.Count(r.Log.String(), "smaller than the number of replicas"); n != 1 || !r.Log.Has("rule=small") {
			s.Errorf("logged %d warnings about too little slack, want 1, for the rule small:\n%s", n, r.Log)
		}
		if !strings.Contains(fmt.Sprint(r.Metrics().Decisions), bucket.PathSlack.String()) {
			s.Errorf("Metrics().Decisions = %+v, want some with PathSlack", r.Metrics().Decisions)
		}
	})
}

func TestAskOnlyReplicasHaveNoAllowance(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		rule := bucket.MustRule("api", "1000/year; slack 100")
		owner, requester := s.Replicas[0], s.Replicas[1]
		job := s.Start(1, asksOnly)[0]
		time.Sleep(3 * time.Second)
		key := owner.KeyOf(rule, 0)
		if atJob, atRequester := job.MustTake(rule, key, 1), requester.MustTake(rule, key, 50); atJob.BySlack || !atRequester.BySlack {
			s.Errorf("with AskOnly: %+v; without: %+v", atJob, atRequester)
		}
	})
}
