package cluster_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// requestsToOwners returns the number of requests that the replicas have sent to each other.
func requestsToOwners(s *sim.Cluster) (n int64) {
	for _, r := range s.Replicas {
		n += r.Status().Traffic.Frames.Sum
	}
	return n
}

// runWithRemoteOwner gives f a replica that owns no key, and that waits for the owner patiently.
func runWithRemoteOwner(t *testing.T, f func(s *sim.Cluster, requester *sim.Replica)) {
	sim.Run(t, func(s *sim.Cluster) {
		patient := func(c *cluster.Config) { c.RequestTimeout = time.Second }
		s.Start(1, patient)
		s.Settle()
		requester := s.Start(1, asksOnly, patient)[0]
		s.Settle()
		f(s, requester)
	})
}

func TestUsedUpKeysCostFewMessages(t *testing.T) {
	sim.Long(t)
	const requests, keys = 9000, 30
	for name, keyOf := range map[string]func(i int) int{
		"one key after the other": func(i int) int { return i * keys / requests },
		"the keys take turns":     func(i int) int { return i % keys },
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				rate, quota := bucket.MustRule("rate", "10/second"), bucket.MustRule("quota", "100/month")
				for i := range keys {
					s.Replicas[0].MustTake(quota, fmt.Sprint(i), 100)
				}
				before := requestsToOwners(s)
				for i := range requests {
					key := fmt.Sprint(keyOf(i))
					if takeAll(s.Context(), s.Replicas[i%3], loadRequest{rate, key}, loadRequest{quota, key}) {
						s.Fatalf("request %d has passed", i)
					}
					time.Sleep(time.Millisecond)
				}
				sent := requestsToOwners(s) - before
				s.Logf("%d requests went to owners", sent)
				if sent >= 500 {
					s.Error("want fewer than 500")
				}
			})
		})
	}
}

// The round trip is longer than a denial of the rate lasts, as on a starved replica.
func TestFloodSharesDenialsThatArriveLate(t *testing.T) {
	for _, tt := range []struct {
		limits  []string
		maxSent int64
	}{
		{[]string{"10/second"}, 1000},
		// Usually 500, and 14,000 without probes. But whenever the scheduler lets two probes in a row
		// end with an admission, their waiters ask the owner themselves, which adds 1,100.
		{[]string{"10/second", "1000/month"}, 4000},
		{[]string{"10/second fixed", "1000/month"}, 1000},
	} {
		t.Run(fmt.Sprint(tt.limits), func(t *testing.T) {
			runWithRemoteOwner(t, func(s *sim.Cluster, requester *sim.Replica) {
				var requests []loadRequest
				for i, l := range tt.limits {
					requests = append(requests, loadRequest{bucket.MustRule(fmt.Sprint("rule ", i), l), "attacker"})
				}
				for takeAll(s.Context(), requester, requests...) {
				}
				s.Net.SetLatency(60 * time.Millisecond)
				before, end := requestsToOwners(s), time.Now().Add(5*time.Second)
				var answered, served atomic.Int64
				var connections sync.WaitGroup
				for range 300 {
					connections.Go(func() {
						for ; time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
							answered.Add(1)
							if takeAll(s.Context(), requester, requests...) {
								served.Add(1)
							}
						}
					})
				}
				connections.Wait()
				sent := requestsToOwners(s) - before
				s.Logf("%d of %d requests were served, and %d went to the owner", served.Load(), answered.Load(), sent)
				if served.Load() < 35 || served.Load() > 60 || sent > tt.maxSent {
					s.Errorf("want 35 to 60 served, and at most %d sent", tt.maxSent)
				}
			})
		})
	}
}

// A key was denied, and has tokens for a whole burst of requests again.
func TestBurstAfterADenial(t *testing.T) {
	for _, tt := range []struct {
		limit      string
		isReset    bool
		roundTrips time.Duration
	}{
		{"100000/second", false, 1},
		{"300/second fixed", false, 1},
		{"300/month", true, 2}, // the requester doesn't know of the reset, so a few requests ask first
	} {
		t.Run(tt.limit, func(t *testing.T) {
			runWithRemoteOwner(t, func(s *sim.Cluster, requester *sim.Replica) {
				rule := bucket.MustRule("api", tt.limit)
				if _, err := s.Replicas[0].Adjust(s.Context(), rule, "key", rule.Capacity()*1001/1000); err != nil {
					s.Fatal(err)
				}
				d := requester.MustTake(rule, "key", 1)
				if d.Allowed {
					s.Fatal("the key isn't used up")
				}
				if tt.isReset {
					s.Replicas[0].MustReset(rule, "key")
				}
				time.Sleep(min(d.RetryAfter+5*time.Millisecond, time.Second))
				began := time.Now()
				var burst sync.WaitGroup
				for range 300 {
					burst.Go(func() {
						if d := requester.MustTake(rule, "key", 1); !d.Allowed {
							s.Errorf("Take() = %+v, want allowed", d)
						}
					})
				}
				burst.Wait()
				// The transport holds most requests of a burst back for one round trip, to batch
				// them.
				if took := time.Since(began); took > (tt.roundTrips+1)*sim.RoundTrip {
					s.Errorf("the burst took %v, want at most %v", took, (tt.roundTrips+1)*sim.RoundTrip)
				}
			})
		})
	}
}

func TestWhatARepeatedRefusalSkips(t *testing.T) {
	runWithRemoteOwner(t, func(s *sim.Cluster, requester *sim.Replica) {
		owner, open := s.Replicas[0], bucket.MustRule("open", "100/day")
		ask := func(first, second *bucket.Rule, key string, tokens int64) (all bucket.Decisions) {
			for range 5 {
				var err error
				all, err = requester.TakeAll(s.Context(), []bucket.Charge{{Rule: first, Key: key, Tokens: tokens}, {Rule: second, Key: key, Tokens: 1}})
				setup.Must(s, err)
			}
			return all
		}
		quota := bucket.MustRule("quota", "10/day")
		owner.MustTake(quota, "a", 5)
		if all := ask(quota, open, "a", 6); all[0].Allowed || !all[1].Skipped {
			s.Errorf("too high a cost: %+v", all)
		}
		if all := ask(open, bucket.MustRule("once", "1/day"), "d", 1); !all[0].Skipped || all.Allowed() || all.RetryAfter() < 23*time.Hour {
			s.Errorf("the first key is skipped: %+v", all)
		}
		if all := ask(quota, open, "a", 1); !all.Allowed() || all[1].Remaining != 95 {
			s.Errorf("decisions for a lower cost = %+v, want allowed with 95 remaining in the second", all)
		}

		shadow := bucket.MustRule("shadow", "1/day; mode shadow")
		if all := ask(shadow, open, "b", 1); !all[0].WouldDeny || all[1].Remaining != 95 {
			s.Errorf("a denial in the mode shadow: %+v", all)
		}

		login := bucket.MustRule("login", "1/minute; penalty 4/hour fixed")
		ask(quota, login, "c", 11)
		owner.MustTake(login, "c", 1)
		if all := ask(quota, login, "c", 11); all[1].Reason != bucket.ByPenalty {
			s.Errorf("a rule with a penalty: %+v", all)
		}
	})
}
