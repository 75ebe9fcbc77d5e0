package outgoing_test

import (
	"context"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/outgoing"
	"github.com/shoal-dev/shoal/test/sim"
)

// These tests follow docs/language-models.md, with other numbers than the printed ones.

// wellServed is the worst that a batch may do to the users and to the provider.
var wellServed = gatewayResult{served: 95, refused: 2, used: 70}

// A batch uses what the users leave, whatever the limits are and however the provider counts.
func TestBatchBesideUsers(t *testing.T) {
	all := []prompts{shortPrompts, mixedPrompts, longPrompts}
	for _, tt := range []struct {
		gateway
		kinds   []prompts
		isQuick bool
	}{
		{gateway{tokens: 50_000, requests: 60}, []prompts{shortPrompts}, true},
		{gateway{tokens: 120_000, requests: 60}, []prompts{shortPrompts, mixedPrompts}, true},
		{gateway{tokens: 2_000_000, requests: 500}, all, true},
		// The refusals come close to 2 % here, so the run is longer. TestBatchWithLittleRoom has the long prompts.
		{gateway{tokens: 50_000, requests: 500, userCalls: 2000}, []prompts{mixedPrompts}, false},
		{gateway{tokens: 90_000, requests: 15}, all, false},
		{gateway{tokens: 90_000, requests: 500}, all, false},
		{gateway{tokens: 2_000_000, requests: 5000}, all, false},
	} {
		for _, kind := range tt.kinds {
			for _, algorithm := range slices.Sorted(maps.Keys(providerAlgorithms)) {
				g := tt.gateway
				g.prompts, g.algorithm = kind, algorithm
				t.Run(g.String(), func(t *testing.T) {
					if !tt.isQuick {
						sim.Long(t)
					}
					g.check(t, wellServed)
				})
			}
		}
	}
}

func TestBatchBesideUsersOnThreeReplicas(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		gateway{tokens: 200_000, requests: 150, algorithm: "sliding minute", prompts: mixedPrompts}.checkOn(s, wellServed)
	})
}

// Jobs that write long texts need an estimate of their own, or they overdraw the limit while they run.
func TestBatchWithLongAnswers(t *testing.T) {
	gateway{tokens: 300_000, requests: 800, algorithm: "sliding minute", prompts: shortPrompts, extraAnswer: 4000}.check(t, wellServed)
}

// A provider that refills a token bucket lets a batch use all of its limits.
func TestBatchUnderATokenBucket(t *testing.T) {
	for _, requests := range []float64{60, 500} {
		g := gateway{tokens: 150_000, requests: requests, algorithm: "token bucket", prompts: mixedPrompts, hasFullLimits: true}
		t.Run(g.String(), func(t *testing.T) { g.check(t, gatewayResult{served: 98, refused: 1, used: 95}) })
	}
}

// Long prompts take an eighth of the minute's tokens or more. The recipe warns that the users then
// lose many calls, but most are still served, and the jobs get their turns.
func TestBatchWithLittleRoom(t *testing.T) {
	sim.Long(t)
	for _, tt := range []struct {
		gateway
		worst gatewayResult
	}{
		{gateway{tokens: 50_000, algorithm: "token bucket", prompts: longPrompts}, wellServed},
		{gateway{tokens: 50_000, algorithm: "fixed minute", prompts: longPrompts}, wellServed},
		// Even without a batch, this provider refuses over 2 %.
		{gateway{tokens: 50_000, algorithm: "sliding minute", prompts: longPrompts}, gatewayResult{served: 75, refused: 12, used: 70}},
		{gateway{tokens: 20_000, algorithm: "token bucket", prompts: longPrompts}, gatewayResult{served: 85, refused: 2, used: 70}},
		{gateway{tokens: 10_000, algorithm: "token bucket", prompts: mixedPrompts}, gatewayResult{served: 85, refused: 2, used: 70}},
	} {
		tt.requests = 500
		t.Run(tt.String(), func(t *testing.T) { tt.check(t, tt.worst) })
	}
}

// Without a batch, the users have the whole burst, which a small limit needs.
func TestUsersWithoutABatch(t *testing.T) {
	for _, tokens := range []float64{10_000, 30_000} {
		g := gateway{tokens: tokens, requests: 500, algorithm: "token bucket", prompts: mixedPrompts, withoutBatch: true, hasFullLimits: true}
		t.Run(g.String(), func(t *testing.T) { g.check(t, gatewayResult{served: 95}) })
	}
}

// The estimate needs the length of the request, which a gateway loses unless it copies it.
func TestEstimateNeedsTheLength(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		s.Add(s.StartAlone())
		g := gateway{tokens: 120_000, requests: 500, algorithm: "sliding minute", prompts: longPrompts}
		g.checkOn(s, wellServed)
		g.losesLength = true
		if got := g.run(s); got.refused <= wellServed.refused {
			s.Errorf("without the length, %v; want many refusals, or the recipe needn't mention it", got)
		}
	})
}

// Under a daily limit, the jobs leave the users' share of the day, and no more.
func TestBatchUnderADailyLimit(t *testing.T) {
	withNode(t, func(t *testing.T, node *cluster.Node) {
		const usersShare = 20
		g := gateway{tokens: 90_000, requests: 500, hasFullLimits: true}
		g.adjustUsers = func(users *outgoing.Transport) {
			users.Rule = bucket.MustRule(users.Rule.Name(), "90000/minute; 2000000/day calendar")
		}
		g.adjustJobs = func(users, jobs *outgoing.Transport) { jobs.Rule = users.Rule.LowPriority(usersShare) }
		users, jobs := g.transports(node, answering(fine, http.NoBody))
		answers := func(ctx context.Context, transport *outgoing.Transport) (n int) {
			for g.ask(ctx, transport, question{prompt: 200, answer: 500}) == nil {
				n++
			}
			return n
		}
		if got, want := answers(t.Context(), jobs), 1_600_000/700; got != want {
			t.Errorf("%d jobs are done, want %d", got, want)
		}
		if got, want := answers(t.Context(), users), 400_000/700; got < want {
			t.Errorf("afterwards %d users are served, want %d", got, want)
		}
	})
}

// A batch needs three days' tokens. Its workers requeue, so no job uses an attempt.
func TestBatchOutlastsADailyLimit(t *testing.T) {
	sim.Long(t)
	withQueue(t, "60000/minute; 200000/day calendar", func(q *jobQueue, node *cluster.Node) {
		users := modelTransport(node, "large")
		users.Rule, users.Base = q.rule, q.transport(node).Base
		jobs := batchTransport(users, 1100)
		jobs.Rule = users.Rule.LowPriority(20)
		q.timeout, q.callLength = 0, 20*time.Second
		q.add(300, job{host: busyHost, calls: 1})
		q.start(batchWorkers(jobs), requeueingWith(jobs))
		if got := q.await(busyHost, 2*bucket.Day+2*time.Hour); got.failedAttempts > 0 || got.sentCalls != 300 {
			q.Errorf("%d attempts have failed, and %d calls are sent; want 0 and 300", got.failedAttempts, got.sentCalls)
		}
	})
}

// Jobs of 25 calls start again after a WaitError. Those that run at once cost at most a tenth of the
// daily quota, or it would end every day when all are halfway.
func TestBatchUnderASmallQuota(t *testing.T) {
	const jobs, calls = 24, 25
	for name, tt := range map[string]struct {
		tokens, requests string
		quota, jobCost   int
	}{
		"requests":      {"90000/minute", "15/minute burst 5; 250/day calendar", 250, calls},
		"more requests": {"90000/minute", "15/minute burst 5; 750/day calendar", 750, calls},
		"tokens":        {"90000/minute; 125000/day calendar", "15/minute burst 5", 125_000, calls * 500},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Long(t)
			withQueue(t, tt.tokens, func(q *jobQueue, node *cluster.Node) {
				users := modelTransport(node, "large")
				users.Rule, users.Requests, users.Base = q.rule, bucket.MustRule("requests", tt.requests), q.transport(node).Base
				batch := batchTransport(users, 0)
				batch.Rule, batch.Requests = users.Rule.LowPriority(20), users.Requests.LowPriority(20)
				q.timeout, q.callLength = 0, 5*time.Second
				q.add(jobs, job{host: busyHost, calls: calls})
				q.start(min(batchWorkers(batch), tt.quota/10/tt.jobCost), requeueingWith(batch))
				time.Sleep(3*bucket.Day - 2*time.Hour)
				q.wantDone(busyHost, jobs, jobs)
			})
		})
	}
}

// Jobs do work of their own between their calls. The batch has enough workers to reach the limit anyway.
func TestBatchWithWorkOfItsOwn(t *testing.T) {
	withNode(t, func(t *testing.T, node *cluster.Node) {
		const jobs, perSecond = 1000, 6
		users := modelTransport(node, "large")
		users.Rule, users.Requests = bucket.MustRule("tokens", "2000000/minute"), bucket.MustRule("requests", "360/minute burst 5")
		batch := batchTransport(users, 0)
		call, began := post(batch, 0, 0, working(500*time.Millisecond)), time.Now()
		unsent := workThrough(jobs, batchWorkers(batch), func(int) error {
			time.Sleep(time.Second)
			return call(t.Context())
		})
		if took, within := time.Since(began), timeFor(jobs, perSecond, 0.95); unsent > 0 || took > within {
			t.Errorf("the jobs take %v, and %d got no turn; want all within %v", took, unsent, within)
		}
	})
}

// The workers share the slots, so a job takes twice as long as its calls. Without a timeout, it ends anyway.
func TestBatchOfLongJobs(t *testing.T) {
	withQueue(t, "160000/minute", func(q *jobQueue, node *cluster.Node) {
		users := modelTransport(node, "large")
		users.Rule, users.Base = q.rule, q.transport(node).Base
		jobs := batchTransport(users, 1500)
		q.timeout, q.callLength = 0, 3*time.Minute
		q.add(20, job{host: busyHost, calls: 12})
		q.start(batchWorkers(jobs), requeueingWith(jobs))
		if got := q.await(busyHost, 150*time.Minute); got.sentCalls != got.neededCalls {
			q.Errorf("%d calls are sent, want %d", got.sentCalls, got.neededCalls)
		}
	})
}

// A photo has far more bytes than tokens. Calls with photos are served under the printed cap on the
// estimate, but not under one that is raised to a long prompt.
func TestPhotosNeedTheCap(t *testing.T) {
	served := func(change func(*outgoing.Transport)) (count int64) {
		withNode(t, func(t *testing.T, node *cluster.Node) {
			transport := modelTransport(node, "large")
			change(transport)
			ask := settling(1200, post(transport, 0, 300_000, working(5*time.Second)))
			c := callers{ctx: context.WithValue(t.Context(), http.ServerContextKey, &http.Server{})}
			for range 100 {
				c.begin(ask)
				time.Sleep(2 * time.Second)
			}
			c.running.Wait()
			count = c.answers.Load()
		})
		return count
	}
	printed := served(func(*outgoing.Transport) {})
	raised := served(func(transport *outgoing.Transport) {
		transport.Cost = func(r *http.Request) int64 { return min(r.ContentLength/4, 60_000) + 500 }
	})
	if printed != 100 || raised > 50 {
		t.Errorf("%d of 100 calls are served with the printed cap, and %d with a raised one; want all, and at most half", printed, raised)
	}
}

// Jobs make two calls. They must close the first response before the second call, or they hold all
// slots and wait for each other.
func TestJobClosesBeforeItsNextCall(t *testing.T) {
	for _, closesLate := range []bool{false, true} {
		withNode(t, func(t *testing.T, node *cluster.Node) {
			users := modelTransport(node, "large")
			users.Base = sender(func(r *http.Request) (*http.Response, error) {
				time.Sleep(time.Second)
				return answering(fine, io.NopCloser(strings.NewReader("an answer")))(r)
			})
			jobs, began := batchTransport(users, 0), time.Now()
			workThrough(10, batchWorkers(jobs), func(int) error {
				for range 2 {
					w, err := get(t.Context(), jobs)
					if err != nil {
						return err
					}
					defer w.Body.Close()
					if !closesLate {
						w.Body.Close()
					}
				}
				return nil
			})
			if took := time.Since(began); (took > time.Minute) != closesLate {
				t.Errorf("closing late: %t; the jobs take %v", closesLate, took)
			}
		})
	}
}

// Of stacked transports, only the innermost is settled.
func TestSettleOfStackedTransports(t *testing.T) {
	withNode(t, func(t *testing.T, node *cluster.Node) {
		inner, outer := modelTransport(node, "large"), modelTransport(node, "team")
		inner.Base, outer.Base = answering(fine, http.NoBody), inner
		setup.Must(t, new(gateway).ask(t.Context(), outer, question{prompt: 100, answer: 5000}))
		for key, want := range map[string]int64{"large": 5100, "team": 600} {
			if usage, err := node.Usage(t.Context(), inner.Rule, key); err != nil || usage.Limits[0].Used != want {
				t.Errorf("Usage(%q) = %+v, %v; want %d used", key, usage.Limits, err, want)
			}
		}
	})
}
