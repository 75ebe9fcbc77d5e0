package cluster_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// Each request has a new key, as under a rule for addresses. Each key whose report the frozen owner
// doesn't answer must hear from that owner again.
func TestFrozenOwnerCostsSlackNoExtraTraffic(t *testing.T) {
	for _, c := range []struct {
		keysPerSecond int
		freeze        time.Duration
		isLong        bool
	}{{200, 3 * time.Second, false}, {200, 20 * time.Second, true}, {2000, 20 * time.Second, true}} {
		t.Run(fmt.Sprintf("%d keys a second for %v", c.keysPerSecond, c.freeze), func(t *testing.T) {
			if c.isLong {
				sim.Long(t)
			}
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				rule, keys := bucket.MustRule("api", "1000/minute; slack 100"), 0
				// load sends requests, and returns the kB/s between the replicas.
				load := func(replicas []*sim.Replica, length time.Duration) float64 {
					var requests sync.WaitGroup
					defer requests.Wait()
					before := s.Net.SentBytes()
					for range c.keysPerSecond * int(length/time.Second) {
						keys++
						r, key := replicas[keys%len(replicas)], fmt.Sprint(keys)
						requests.Go(func() {
							if d := r.MustTake(rule, key, 1); !d.Allowed {
								s.Errorf("Take(%q) = %+v, want allowed", key, d)
							}
						})
						time.Sleep(time.Second / time.Duration(c.keysPerSecond))
					}
					return float64(s.Net.SentBytes()-before) / 1000 / length.Seconds()
				}
				load(s.Replicas, time.Second)
				usual := load(s.Replicas, time.Second)

				frozen, others := s.Replicas[0], s.Replicas[1:]
				frozen.Pause()
				load(others, c.freeze-time.Second)
				atEnd := load(others, time.Second)
				frozen.Resume()
				s.Logf("%.0f kB/s before the freeze, and %.0f at its end", usual, atEnd)
				if atEnd > 2*usual {
					s.Error("the freeze has more than doubled the traffic")
				}
				awaitNoSlackKeys(s, others)
			})
		})
	}
}

// awaitNoSlackKeys checks that the replicas soon have the owners' answers for all keys.
func awaitNoSlackKeys(s *sim.Cluster, replicas []*sim.Replica) {
	s.Helper()
	began := time.Now()
	for _, r := range replicas {
		for r.Status().Slack.Keys > 0 {
			if time.Since(began) > 3*time.Second {
				s.Fatalf("%s: Slack = %+v after %v, want no keys", r.Name(), r.Status().Slack, time.Since(began))
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
	s.Logf("all keys have their answers after %v", time.Since(began))
}

// A client spends its burst at the owner, so that no other replica learns of that. Then it sends
// volleys during and after faults. A replica that forgot an unanswered report would grant its
// allowance again.
func TestSlackIsGrantedOnceThroughFaults(t *testing.T) {
	sim.Long(t)
	const daily, monthly = "1000/day burst 900; slack 100", "900/month calendar; slack 100"
	freeze := func(_ *sim.Cluster, owner *sim.Replica) { owner.Pause() }
	cut := func(s *sim.Cluster, owner *sim.Replica) { s.Net.Cut(owner.Host, s.Others(owner)[0].Host) }
	split := func(s *sim.Cluster, owner *sim.Replica) {
		s.Net.Partition(sim.Hosts([]*sim.Replica{owner}), sim.Hosts(s.Others(owner)))
	}
	for name, c := range map[string]struct {
		rule   string
		fault  func(_ *sim.Cluster, owner *sim.Replica)
		length time.Duration
		times  int
	}{
		"a freeze":        {daily, freeze, 3 * time.Second, 1},
		"four freezes":    {monthly, freeze, 3 * time.Second, 4},
		"a long freeze":   {monthly, freeze, 5 * time.Minute, 1},
		"a long cut link": {monthly, cut, 5 * time.Minute, 1},
		"a long split":    {monthly, split, 5 * time.Minute, 1},
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 5, func(s *sim.Cluster) {
				const volley, pause = 25, 70 * time.Second // more than an allowance, and more than a minute
				rule, owner := bucket.MustRule("api", c.rule), s.Replicas[0]
				key := owner.KeyOf(rule, 0)
				passed := owner.MustTake(rule, key, 900).Receipt.Tokens()
				time.Sleep(sim.CopyDelay)
				for range c.times {
					c.fault(s, owner)
					for end := time.Now().Add(c.length); time.Now().Before(end); time.Sleep(min(pause, time.Until(end))) {
						passed += rush(s.Others(owner), rule, key, volley)
					}
					owner.Resume()
					s.Net.HealAll()
					time.Sleep(pause)
				}
				if passed += rush(s.Replicas, rule, key, volley); passed != 980 {
					s.Errorf("%d tokens have passed, want 980: the burst, and one allowance of each other replica", passed)
				}
			})
		})
	}
}

// The keys that wait for a frozen owner fill the table, so that no other key gets an allowance.
func TestSlackReturnsSoonAfterAFreezeWithAFlood(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		rule := bucket.MustRule("api", "1000/minute; slack 100")
		owner, requester := s.Replicas[0], s.Replicas[1]
		hot := owner.KeyOf(rule, 0)
		owner.Pause()
		for i, sent := 0, 0; sent < 72_000; i++ {
			key := fmt.Sprint(i)
			if requester.Locate(rule, key).Assigned != owner.Name() {
				continue
			}
			requester.MustTake(rule, key, 1)
			if sent++; sent%1000 == 0 {
				time.Sleep(100 * time.Millisecond)
			}
		}
		if d := requester.MustTake(rule, hot, 1); d.BySlack {
			s.Fatalf("the table isn't full: %+v", requester.Status().Slack)
		}
		owner.Resume()
		awaitNoSlackKeys(s, s.Replicas)
		if d := requester.MustTake(rule, hot, 1); !d.BySlack {
			s.Errorf("Take(hot key) = %+v, want BySlack", d)
		}
	})
}
