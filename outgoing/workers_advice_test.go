package outgoing_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/operator"
	"github.com/shoal-dev/shoal/outgoing"
	"github.com/shoal-dev/shoal/test/sim"
)

// These tests follow the advice of "Calls from jobs", "Workers" and "Job queues" in
// docs/jobs.md, with other numbers than the printed ones. TestBacklogs has whole backlogs.

// withQueue runs a test with an empty job queue and a standalone replica.
func withQueue(t *testing.T, limits string, test func(*jobQueue, *cluster.Node)) {
	sim.Run(t, func(s *sim.Cluster) { test(newJobQueue(s, limits), s.StartAlone().Node) })
}

// withEachWorker runs a test with each of the printed workers. Only with AdmitJob do jobs have a timeout.
func withEachWorker(t *testing.T, limits string, test func(*jobQueue, *cluster.Node, worker)) {
	for name, recipe := range map[string]workerRecipe{"HTTP": requeueing, "mail": mailing, "AdmitJob": admitting} {
		t.Run(name, func(t *testing.T) {
			withQueue(t, limits, func(q *jobQueue, node *cluster.Node) {
				if name != "AdmitJob" {
					q.timeout = 0
				}
				test(q, node, recipe(q, node))
			})
		})
	}
}

// The jobs that exceed a daily quota are done on the next day.
func TestBacklogOutlastsADailyQuota(t *testing.T) {
	sim.Long(t)
	withEachWorker(t, "10/second burst 1; 2500/day calendar", func(q *jobQueue, _ *cluster.Node, work worker) {
		time.Sleep(20 * time.Hour)
		q.add(3000, job{host: busyHost, calls: 1})
		q.start(fewWorkers(10, usualCall), work)
		time.Sleep(3 * time.Hour)
		q.wantDone(busyHost, 2500, 2500)
		time.Sleep(time.Hour + 6*time.Minute)
		q.wantDone(busyHost, 3000, 3000)
	})
}

// An operator raises a used-up monthly quota, and the jobs don't wait for the next month.
func TestBacklogNoticesARaisedQuota(t *testing.T) {
	withEachWorker(t, "5/second burst 1; quota = 200/month calendar", func(q *jobQueue, node *cluster.Node, work worker) {
		q.add(1000, job{host: busyHost, calls: 1})
		q.start(fewWorkers(5, usualCall), work)
		time.Sleep(90 * time.Minute)
		q.wantDone(busyHost, 200, 200)
		raise := cluster.Override{Rule: "provider", AllKeys: true, Change: "quota = 2000/month calendar", Until: time.Now().Add(bucket.Day), By: "ann"}
		if _, err := node.Override(q.Context(), raise); err != nil {
			q.Fatal(err)
		}
		time.Sleep(time.Hour)
		q.wantDone(busyHost, 1000, 1000)
	})
}

// One pool serves many accounts. One account has a backlog beyond its limit, and holds up no other.
func TestBusyAccountHoldsNoWorker(t *testing.T) {
	for _, limits := range []string{"2/second burst 1; 200/day calendar", "2/second burst 1; 200/day", "2/minute burst 1"} {
		t.Run(limits, func(t *testing.T) {
			withQueue(t, limits, func(q *jobQueue, node *cluster.Node) {
				time.Sleep(22 * time.Hour) // the test reaches the last hour before midnight
				q.timeout = 0
				q.start(2*10+1, admitting(q, node))
				q.add(400, job{host: busyHost, calls: 1})
				const accounts, minutes = 10, 110
				for range minutes {
					for i := range accounts {
						q.add(1, job{host: fmt.Sprint("account", i), calls: 1})
					}
					time.Sleep(time.Minute)
				}
				q.wantDone(busyHost, 200, 225)
				for i := range accounts {
					q.wantLatency(fmt.Sprint("account", i), 10*time.Second)
				}
			})
		})
	}
}

// Few workers suffice for the whole rate, even if every call takes almost its whole timeout.
func TestSlowCallsKeepTheRate(t *testing.T) {
	for _, perMinute := range []int{2, 120, 1200} {
		for _, length := range []time.Duration{time.Second, 19 * time.Second} {
			t.Run(fmt.Sprint(perMinute, " of ", length), func(t *testing.T) {
				withQueue(t, fmt.Sprint(perMinute, "/minute burst 1"), func(q *jobQueue, node *cluster.Node) {
					q.timeout, q.callLength = 0, length
					q.add(2*perMinute, job{host: busyHost, calls: 1})
					q.start(fewWorkers(float64(perMinute)/60, length), requeueing(q, node))
					q.wantLatency(busyHost, 2*time.Minute+length)
				})
			})
		}
	}
}

// A handler starts 100 calls that outlive it. With the workers' transport, none fails.
func TestJobsOfAHandlerWaitLikeWorkers(t *testing.T) {
	withNode(t, func(t *testing.T, node *cluster.Node) {
		handler := context.WithValue(t.Context(), http.ServerContextKey, &http.Server{})
		ctx, cancel := context.WithTimeout(context.WithoutCancel(handler), 10*time.Minute)
		defer cancel()
		call := post(workerTransport(node, bucket.MustRule("provider", "2/second burst 1")), 0, 0, working(time.Second))
		if unsent := workThrough(100, 100, func(int) error { return call(ctx) }); unsent > 0 {
			t.Errorf("%d calls got no turn, want 0", unsent)
		}
	})
}

// Handlers keep their own client, and pass a backlog at low priority.
func TestHandlersPassABacklog(t *testing.T) {
	for limit, perSecond := range map[string]float64{"1/second burst 1": 1, "20/second burst 1": 20, "300/minute": 5, "13/minute burst 5": 13.0 / 60, "5 per 10s log": 0.5} {
		for workers, recipe := range map[int]workerRecipe{fewWorkers(perSecond, usualCall): requeueing, 200: admitting} {
			t.Run(fmt.Sprint(limit, "/", workers), func(t *testing.T) {
				if perSecond > 1 {
					sim.Long(t)
				}
				withQueue(t, limit+"; low priority 20%", func(q *jobQueue, node *cluster.Node) {
					if workers == fewWorkers(perSecond, usualCall) {
						q.timeout = 0
					}
					jobs := int(400 * perSecond)
					q.add(jobs, job{host: busyHost, calls: 1})
					q.start(workers, recipe(q, node))
					call := inGateway(overHTTP(limit))(q.T, node, working(usualCall))
					began := time.Now()
					for i := range 12 {
						time.Sleep(23 * time.Second)
						if err := call(q.Context()); err != nil {
							q.Errorf("handler %d: %v", i, err)
						}
					}
					q.wantDone(busyHost, int(0.6*perSecond*time.Since(began).Seconds()), jobs-1)
				})
			})
		}
	}
}

// The jobs use up their part of a quota. In the last hour of the day, their calls wait for midnight and
// hold their slots meanwhile. Handlers are served only if the jobs leave them a slot.
func TestJobsLeaveHandlersASlot(t *testing.T) {
	sim.Long(t)
	const limits = "5/second burst 1; 1000/day calendar"
	for name, start := range map[string]func(q *jobQueue, node *cluster.Node, jobs int){
		"Workers":    func(q *jobQueue, node *cluster.Node, jobs int) { q.start(jobs, requeueing(q, node)) },
		"Job queues": func(q *jobQueue, node *cluster.Node, jobs int) { q.start(100, admittingAtMost(int64(jobs), q, node)) },
	} {
		for _, slots := range []int{2, 5, 20} {
			t.Run(fmt.Sprint(name, "/", slots), func(t *testing.T) {
				withQueue(t, limits+"; low priority 20%", func(q *jobQueue, node *cluster.Node) {
					q.timeout, q.concurrent = 0, slotsRule("provider calls", float64(slots))
					time.Sleep(22*time.Hour + 59*time.Minute)
					q.add(100, job{host: busyHost, calls: 30})
					start(q, node, slots-1)
					handlers := &outgoing.Transport{Limiter: node, Rule: bucket.MustRule("provider", limits), Concurrent: q.concurrent}
					call, failed := post(handlers, 10*time.Second, 0, working(usualCall)), 0
					for range 60 {
						next := time.After(time.Minute)
						if call(q.Context()) != nil {
							failed++
						}
						<-next
					}
					if failed > 0 {
						q.Errorf("%d of 60 handlers fail, want 0", failed)
					}
					if sent := q.stats(busyHost).sentCalls; sent < 790 {
						q.Errorf("the jobs have sent %d calls, want almost all 800 that they may", sent)
					}
				})
			})
		}
	}
}

// Three syncs need minutes, and have one each time. They resume and requeue themselves, so they use no
// attempt.
func TestLongJobResumes(t *testing.T) {
	sim.Long(t)
	for _, limits := range []string{"20/second burst 1", "2/second burst 1", "300/minute fixed"} {
		t.Run(limits, func(t *testing.T) {
			withQueue(t, limits, func(q *jobQueue, node *cluster.Node) {
				q.add(3, job{host: busyHost, calls: 3000, resumes: true})
				q.start(100, admitting(q, node))
				if got := q.await(busyHost, 90*time.Minute); got.failedAttempts > 0 || got.sentCalls != got.neededCalls {
					q.Errorf("%d attempts have failed, and %d calls are sent; want 0 and %d", got.failedAttempts, got.sentCalls, got.neededCalls)
				}
			})
		})
	}
}

// A job that can't resume needs more than its minute. It uses up its attempts, so the queue shows it.
func TestTooLongJobFails(t *testing.T) {
	withQueue(t, "1/second burst 1", func(q *jobQueue, node *cluster.Node) {
		q.add(1, job{host: busyHost, calls: 100})
		q.start(100, admitting(q, node))
		time.Sleep(time.Hour)
		if got := q.stats(busyHost); got.done > 0 || got.failedAttempts < 5 || got.sentCalls > 60*got.failedAttempts {
			q.Errorf("%d attempts have failed after %d calls, want one for every 60 calls", got.failedAttempts, got.sentCalls)
		}
	})
}

// Long jobs keep a key busy for 20 minutes. Short jobs start meanwhile only if the long ones have a low
// priority.
func TestShortJobsBesideLongOnes(t *testing.T) {
	for priority, wantDone := range map[string]int{"": 0, "; low priority 20%": 10} {
		t.Run(priority, func(t *testing.T) {
			withQueue(t, "1/second burst 1", func(short *jobQueue, node *cluster.Node) {
				long := newJobQueue(short.Cluster, "1/second burst 1"+priority)
				long.timeout = 0
				long.add(6, job{host: busyHost, calls: 200})
				long.start(6, requeueing(long, node))
				time.Sleep(time.Minute)
				short.add(10, job{host: busyHost, calls: 3})
				short.start(100, admitting(short, node))
				time.Sleep(time.Minute)
				short.wantDone(busyHost, wantDone, wantDone)
			})
		})
	}
}

// A healthy backlog delivers some jobs many times, so a queue that caps deliveries would drop them.
func TestJobsArePostponedManyTimes(t *testing.T) {
	withQueue(t, "2/second burst 1", func(q *jobQueue, node *cluster.Node) {
		const usualCap = 5
		var mu sync.Mutex
		deliveries, work := map[*job]int{}, admitting(q, node)
		q.add(200, job{host: busyHost, calls: 10})
		q.timeout = jobTime(10, 5*time.Second)
		q.start(100, func(ctx context.Context, j *job) error {
			mu.Lock()
			deliveries[j]++
			mu.Unlock()
			return work(ctx, j)
		})
		got := q.await(busyHost, time.Hour)
		if most := slices.Max(slices.Collect(maps.Values(deliveries))); got.failedAttempts > 0 || most <= usualCap {
			q.Errorf("%d attempts have failed, and a job is delivered up to %d times; want 0 and over %d, or the recipe needn't mention a cap", got.failedAttempts, most, usualCap)
		}
	})
}

// The example's pool does every job of a command. One account uses up its window several times, and
// holds up no other.
func TestPlainPool(t *testing.T) {
	withQueue(t, "2/second burst 1; 200/hour fixed", func(q *jobQueue, node *cluster.Node) {
		accounts := slices.Repeat([]string{busyHost}, 200)
		for i := range 400 {
			accounts = append(accounts, fmt.Sprint("account", i))
		}
		transport, began := q.transport(node), time.Now()
		var done atomic.Int64
		p := pool{workers: 2*10 + 1, transport: transport, do: func(ctx context.Context, account string) error {
			if account != busyHost && time.Since(began) > 2*time.Minute {
				q.Errorf("the job for %s starts after %v, want within 2 minutes", account, time.Since(began))
			}
			err := (&job{host: account, calls: 3}).do(ctx, transport)
			if err == nil {
				done.Add(1)
			}
			return err
		}}
		if err := p.run(q.Context(), accounts); err != nil || done.Load() != 600 || time.Since(began) > 4*time.Hour {
			q.Errorf("run() = %v after %v, with %d jobs done; want nil within 4 hours, and 600", err, time.Since(began), done.Load())
		}

		ctx, cancel := context.WithTimeout(q.Context(), time.Minute)
		defer cancel()
		began = time.Now()
		if err := p.run(ctx, accounts[:200]); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != time.Minute {
			q.Errorf("run() = %v after %v, want the context's error after a minute", err, time.Since(began))
		}
	})
}

// The example's pool outlasts a daily quota that AdmitJob doesn't see.
func TestPlainPoolOutlastsAnUnseenQuota(t *testing.T) {
	quota := bucket.MustRule("daily", "500/day calendar")
	inRequests := func(q *jobQueue, node *cluster.Node) []*outgoing.Transport {
		transport := q.transport(node)
		transport.Requests, transport.Concurrent = quota, slotsRule("calls", 100)
		return []*outgoing.Transport{transport}
	}
	atASecondProvider := func(q *jobQueue, node *cluster.Node) []*outgoing.Transport {
		second := q.transport(node)
		second.Rule = quota
		return []*outgoing.Transport{q.transport(node), second}
	}
	for name, tt := range map[string]struct {
		transports  func(*jobQueue, *cluster.Node) []*outgoing.Transport // a job calls each once
		raisedAfter time.Duration                                        // or 0 for never
		within      time.Duration
	}{
		"in Requests":          {inRequests, 0, 24*time.Hour + 10*time.Minute},
		"at a second provider": {atASecondProvider, 0, 24*time.Hour + 10*time.Minute},
		"raised":               {inRequests, 90 * time.Minute, 150 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Long(t)
			withQueue(t, "5/second burst 1", func(q *jobQueue, node *cluster.Node) {
				const jobs = 800
				transports, began := tt.transports(q, node), time.Now()
				var done atomic.Int64
				p := pool{workers: 5*10 + 1, transport: transports[0], do: func(ctx context.Context, account string) error {
					for _, transport := range transports {
						if err := (&job{host: account, calls: 1}).do(ctx, transport); err != nil {
							return err
						}
					}
					done.Add(1)
					return nil
				}}
				if tt.raisedAfter > 0 {
					time.AfterFunc(tt.raisedAfter, func() {
						if err := operator.Change(node, quota, "5000/day calendar"); err != nil {
							q.Error(err)
						}
					})
				}
				_ = p.run(q.Context(), slices.Repeat([]string{busyHost}, jobs))
				if took := time.Since(began); done.Load() != jobs || took > tt.within {
					q.Errorf("%d jobs are done after %v, want %d within %v", done.Load(), took, jobs, tt.within)
				}
			})
		})
	}
}

// Jobs call one provider once, and another three times, under a quota. They ask for the one that allows
// fewer jobs, or all would start at midnight, and be halfway when the quota ends.
func TestJobsAskForTheProviderThatAllowsFewer(t *testing.T) {
	sim.Long(t)
	withQueue(t, "8/second burst 1", func(q *jobQueue, node *cluster.Node) {
		const jobs = 800
		ample, scarce := q.transport(node), q.transport(node)
		scarce.Rule = bucket.MustRule("scarce", "5/second burst 1; 1000/day calendar")
		p := pool{workers: 500, transport: scarce, do: func(ctx context.Context, account string) error {
			if err := (&job{host: account, calls: 1}).do(ctx, ample); err != nil {
				return err
			}
			return (&job{host: account, calls: 3}).do(ctx, scarce)
		}}
		ctx, cancel := context.WithTimeout(q.Context(), 2*bucket.Day+time.Hour)
		defer cancel()
		const mostCalls = 4 * jobs * 11 / 10
		if err, sent := p.run(ctx, slices.Repeat([]string{busyHost}, jobs)), q.stats(busyHost).sentCalls; err != nil || sent > mostCalls {
			q.Errorf("run() = %v after %d calls, want nil after at most %d", err, sent, mostCalls)
		}
	})
}

// The example's pool reports a job that keeps getting no turn, or never can.
func TestPlainPoolGivesUp(t *testing.T) {
	for retryAfter, wantTries := range map[time.Duration]int{time.Minute: maxAttempts, bucket.Never: 1} {
		t.Run(retryAfter.String(), func(t *testing.T) {
			withQueue(t, "5/second burst 1", func(q *jobQueue, node *cluster.Node) {
				noTurn, tries, began := &outgoing.WaitError{RetryAfter: retryAfter}, 0, time.Now()
				p := pool{workers: 1, transport: q.transport(node), do: func(context.Context, string) error {
					tries++
					return noTurn
				}}
				err := p.run(q.Context(), []string{busyHost})
				if want := time.Duration(wantTries-1) * time.Minute; !errors.Is(err, noTurn) || tries != wantTries || time.Since(began) != want {
					q.Errorf("run() = %v after %d tries in %v, want the WaitError after %d in %v", err, tries, time.Since(began), wantTries, want)
				}
			})
		})
	}
}

// The quota ends between a POST and its redirect. The job is requeued although the provider has
// taken the order, which is why jobs must be idempotent.
func TestRequeuedJobMayHaveHadItsEffect(t *testing.T) {
	withNode(t, func(t *testing.T, node *cluster.Node) {
		var orders, requeued atomic.Int64
		transport := workerTransport(node, bucket.MustRule("provider", "1/day calendar"))
		transport.Base = sender(func(r *http.Request) (*http.Response, error) {
			orders.Add(1)
			return answering(tryResult(http.StatusSeeOther, "Location", "/orders/1"), http.NoBody)(r)
		})
		order := func(url string) error {
			_, err := (&http.Client{Transport: transport}).Post(url, "", strings.NewReader("a book"))
			return err
		}
		err := doOrRequeue("https://api.example.com/orders", order, func(string, time.Duration) error {
			requeued.Add(1)
			return nil
		})
		if err != nil || orders.Load() != 1 || requeued.Load() != 1 {
			t.Errorf("doOrRequeue() = %v, with %d orders and %d requeued; want nil, 1 and 1", err, orders.Load(), requeued.Load())
		}
	})
}
