package cluster_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// takesUnder returns how many requests the replicas have taken to a rule, whether it allowed them
// or not. Peeks and refunds don't count.
func takesUnder(s *sim.Cluster, rule *bucket.Rule) (count int64) {
	for _, r := range s.Replicas {
		for _, d := range r.Metrics().Decisions {
			if d.Rule == rule.Name() {
				count += d.Count
			}
		}
	}
	return count
}

// A client floods with far more requests than its own limit allows, before any replica has seen it
// denied. Only its admitted requests reach the key that it shares with a polite client.
func TestFloodChargesASharedKeyOnlyWhenAdmitted(t *testing.T) {
	const floodRequests, politeRequests, ownTokens = 300, 5, 5
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		stories := 0
		for _, sharedLimit := range []string{"20/hour", "20/hour; slack 6"} {
			for _, requesters := range [][]*sim.Replica{s.Replicas[:1], s.Replicas} {
				for _, usedBefore := range []int64{0, ownTokens} {
					for _, isSharedFirst := range []bool{true, false} {
						stories++
						own, shared := bucket.MustRule(fmt.Sprint("own ", stories), "5/hour"), bucket.MustRule(fmt.Sprint("shared ", stories), sharedLimit)
						greedy, office := loadRequest{own, s.Replicas[1].KeyOf(own, 0)}, loadRequest{shared, s.Replicas[2].KeyOf(shared, 100)}
						flood := []loadRequest{greedy, office}
						if isSharedFirst {
							flood = []loadRequest{office, greedy}
						}
						story := fmt.Sprintf("shared limit %q (first: %t), %d requesters, %d tokens used before", sharedLimit, isSharedFirst, len(requesters), usedBefore)
						s.Replicas[1].MustTake(own, greedy.key, usedBefore)

						var requests sync.WaitGroup
						for i := range floodRequests {
							requests.Go(func() { takeAll(s.Context(), requesters[i%len(requesters)], flood...) })
						}
						for i := range politeRequests {
							requests.Go(func() {
								time.Sleep(time.Duration(i) * sim.Latency)
								if !takeAll(s.Context(), s.Replicas[0], loadRequest{own, "polite"}, office) {
									s.Errorf("%s: request %d of the polite client is denied", story, i+1)
								}
							})
						}
						requests.Wait()
						if got, want := takesUnder(s, shared), ownTokens-usedBefore+politeRequests; got != want {
							s.Errorf("%s: the shared key was charged %d times, want %d", story, got, want)
						}
					}
				}
			}
		}
	})
}

// Every key has another owner than the requester. A key needs no peek if it has slack, if its rule
// can't deny, or if it is the only one left.
func TestRoundTripsForDifferentKeys(t *testing.T) {
	const exact, slack, shadow = "100/hour", "100/hour; slack 30", "100/hour; mode shadow"
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		for story, tt := range []struct {
			limits []string
			want   time.Duration
		}{
			{[]string{slack, slack}, 0},
			{[]string{exact, slack}, 1},
			{[]string{slack, exact, slack}, 1},
			{[]string{shadow, exact}, 2},
			{[]string{exact, exact}, 3},
			{[]string{exact, slack, exact, exact}, 3},
		} {
			var requests []loadRequest
			for i, l := range tt.limits {
				rule := bucket.MustRule(fmt.Sprint("rule ", story, " ", i), l)
				requests = append(requests, loadRequest{rule, s.Replicas[1].KeyOf(rule, 100*i)})
			}
			time.Sleep(time.Second)
			began := time.Now()
			ok := takeAll(s.Context(), s.Replicas[0], requests...)
			if got := time.Since(began); !ok || got != tt.want*sim.RoundTrip {
				s.Errorf("TakeAll(%q) allows: %t, after %v; want true after %v", tt.limits, ok, got, tt.want*sim.RoundTrip)
			}
		}
	})
}
