package outgoing_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/outgoing"
	"github.com/shoal-dev/shoal/test/sim"
)

// These tests follow the advice for workers that send a backlog of jobs to a provider.

// workThrough lets some workers do the jobs. It returns the number of jobs that got no turn.
func workThrough(jobs int64, workers int, do func(worker int) error) (unsent int64) {
	var started, failed atomic.Int64
	var running sync.WaitGroup
	for worker := range workers {
		running.Go(func() {
			for started.Add(1) <= jobs {
				if _, noTurn := errors.AsType[*outgoing.WaitError](do(worker)); noTurn {
					failed.Add(1)
				}
			}
		})
	}
	running.Wait()
	return failed.Load()
}

// Workers send the whole backlog, each job once, as fast as the limit allows.
func TestWorkersSendTheirBacklog(t *testing.T) {
	sim.Long(t)
	const jobs = 300
	steady := bucket.MustRule("provider", "1/second burst 1")
	overHTTP := func(rule *bucket.Rule, change func(*outgoing.Transport)) recipe {
		return func(_ *testing.T, node *cluster.Node, provider action) action {
			transport := workerTransport(node, rule)
			change(transport)
			return post(transport, 0, 0, provider)
		}
	}
	overGRPC := func(t *testing.T, node *cluster.Node, provider action) action {
		client, _ := connect(t, handler{serve: provider}, &outgoing.Interceptor{Limiter: node, Rule: steady, MaxWait: time.Hour},
			grpc.WithDefaultServiceConfig(`{"methodConfig": [{"name": [{}], "timeout": "20s"}]}`))
		return func(ctx context.Context) error {
			_, err := unary(ctx, client)
			return err
		}
	}
	unchanged := func(*outgoing.Transport) {}
	for name, tt := range map[string]struct {
		recipe  recipe
		pauses  bool          // the provider refuses the tenth call, and asks for a pause of a minute
		longest time.Duration // until the limit and the pause have allowed all jobs
	}{
		"a rate":         {overHTTP(steady, unchanged), false, 300 * time.Second},
		"a fixed window": {overHTTP(bucket.MustRule("provider", "100/minute fixed"), unchanged), false, 121 * time.Second},
		"a pause":        {overHTTP(steady, func(t *outgoing.Transport) { t.Pause = outgoing.RetryAfter }), true, 362 * time.Second},
		"slots":          {overHTTP(steady, func(t *outgoing.Transport) { t.Concurrent = bucket.MustRule("calls", "4 concurrent") }), false, 300 * time.Second},
		"gRPC":           {overGRPC, false, 300 * time.Second},
	} {
		for _, workers := range []int{1, 16, 200} {
			t.Run(fmt.Sprint(name, "/", workers), func(t *testing.T) {
				sim.RunReplicas(t, 1, func(s *sim.Cluster) {
					var received atomic.Int64
					send := tt.recipe(s.T, s.Replicas[0].Node, func(ctx context.Context) error {
						if deadline, _ := ctx.Deadline(); time.Until(deadline) != 20*time.Second {
							s.Errorf("the provider has %v for a call, want 20s", time.Until(deadline))
						}
						if n := received.Add(1); n == 10 && tt.pauses {
							return refusedWith(tryResult(429, "Retry-After", "60"))
						}
						return nil
					})
					began := time.Now()
					unsent := workThrough(jobs, workers, func(int) error { return send(s.Context()) })
					if took := time.Since(began); unsent > 0 || received.Load() != jobs || took > tt.longest {
						s.Errorf("%d jobs are sent in %v, and %d got no turn; want %d within %v", received.Load(), took, unsent, jobs, tt.longest)
					}
				})
			})
		}
	}
}

// Each job posts an order, and the provider redirects to its page, which waits for a turn of its own.
func TestWorkersFollowRedirects(t *testing.T) {
	withNode(t, func(t *testing.T, node *cluster.Node) {
		const jobs = 300
		var orders, pages atomic.Int64
		transport := workerTransport(node, bucket.MustRule("provider", "1/second burst 1"))
		transport.Base = sender(func(r *http.Request) (*http.Response, error) {
			if r.Method == http.MethodPost {
				orders.Add(1)
				return answering(tryResult(http.StatusSeeOther, "Location", "/orders/1"), http.NoBody)(r)
			}
			pages.Add(1)
			return answering(fine, http.NoBody)(r)
		})
		client := &http.Client{Transport: transport}
		workThrough(jobs, 200, func(int) error { return resultOf(client.Post("https://api.example.com/orders", "", nil)) })
		if orders.Load() != jobs || pages.Load() != jobs {
			t.Errorf("the provider got %d orders and served %d pages, want %d of each", orders.Load(), pages.Load(), jobs)
		}
	})
}

// A worker stops waiting when its context or its node ends, whatever keeps it waiting.
func TestWorkerEndsWithItsContextOrNode(t *testing.T) {
	const after = 10500 * time.Millisecond
	for obstacle, limit := range map[string]string{"a queue": "2/hour burst 1", "the line": "1/minute log", "a pause": "20/second"} {
		for _, want := range []error{context.Canceled, bucket.ErrClosed} {
			t.Run(fmt.Sprint(obstacle, "/", want), func(t *testing.T) {
				sim.Run(t, func(s *sim.Cluster) {
					node := s.StartAlone().Node
					transport := workerTransport(node, bucket.MustRule("provider", limit))
					if obstacle == "a pause" {
						transport.Pause = outgoing.RetryAfter
					}
					send := post(transport, 0, 0, refusing(tryResult(429, "Retry-After", "60")))
					_ = send(s.Context()) // takes the only token, or begins the pause

					ctx, cancel := context.WithCancel(s.Context())
					defer cancel()
					if want == bucket.ErrClosed {
						time.AfterFunc(after, func() { _ = node.Close() })
					} else {
						time.AfterFunc(after, cancel)
					}
					began := time.Now()
					if err := send(ctx); !errors.Is(err, want) || time.Since(began) != after {
						s.Errorf("send() = %v after %v, want %v after %v", err, time.Since(began), want, after)
					}
				})
			})
		}
	}
}

// The pace is slower than the window, so the callers keep their order, and none waits for too long.
func TestSlowPaceBesideAWindowFailsNoCall(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		s.Net.SetLatency(5 * time.Millisecond)
		c := newCallers(s, func(_ *testing.T, node *cluster.Node, provider action) action {
			rule := bucket.MustRule("provider", "1/second; 200/minute fixed aligned")
			return post(&outgoing.Transport{Limiter: node, Rule: rule, MaxWait: 90 * time.Second}, 0, 0, provider)
		}, working(100*time.Millisecond))
		if unsent := workThrough(400, 80, func(worker int) error { return c.replicas[worker%3](c.ctx) }); unsent > 0 {
			s.Errorf("%d calls got no turn, want 0", unsent)
		}
	})
}

// A waiting call is charged before it leaves. If all calls cost the same, a provider with the same
// limit still refuses none of them, and a backlog reaches the rate.
func TestWaitingCallsStayWithinTheProvidersLimit(t *testing.T) {
	const perMinute = 120
	for _, pace := range []string{"", "3/second burst 2; ", "3/second burst 10; ", "30/second burst 2; ", "3/second leaky burst 200; ", "4/second fixed aligned; "} {
		for _, algorithm := range []string{"", "fixed", "fixed aligned", "sliding", "sliding aligned", "log"} {
			limit := fmt.Sprintf("%d/minute %s", perMinute, algorithm)
			t.Run(pace+limit, func(t *testing.T) {
				sim.Long(t)
				t.Parallel()
				for _, b := range []backlog{{workers: 12, cost: 1, hasBreaks: true}, {workers: 10, cost: 1}, {workers: 40, cost: 2}} {
					refused, took := b.send(t, pace+limit, limit)
					if refused > 0 {
						t.Errorf("%+v: the provider refuses %d calls, want 0", b, refused)
					}
					// The first minute's tokens are there at the start, so they don't count.
					if rate := (backlogTokens - perMinute) / took.Minutes(); !b.hasBreaks && rate < 0.95*perMinute {
						t.Errorf("%+v: %.0f tokens a minute, want at least 95 %% of %d", b, rate, perMinute)
					}
				}
			})
		}
	}
}

const backlogTokens = 2400

// backlog is the way in which workers spend backlogTokens.
type backlog struct {
	workers   int
	cost      int64
	hasBreaks bool // a break lets the queue drain, so that it fills up in any part of a window
}

// send sends the calls under our limits. It returns how many of them exceed the provider's limit when
// they arrive, and how long all take.
func (b backlog) send(t *testing.T, ours, providers string) (refused int64, took time.Duration) {
	providersRule := bucket.MustRule("provider", providers)
	var refusals atomic.Int64
	withNode(t, func(t *testing.T, node *cluster.Node) {
		time.Sleep(50 * time.Second) // an aligned window ends during the first queue
		transport := workerTransport(node, bucket.MustRule("ours", ours))
		transport.Cost = func(*http.Request) int64 { return b.cost }
		send := post(transport, 0, 0, func(ctx context.Context) error {
			if d, err := node.Take(ctx, providersRule, "account", b.cost); err != nil || !d.Allowed {
				refusals.Add(1)
			}
			return nil
		})
		var random []*rand.Rand
		for worker := range b.workers {
			random = append(random, rand.New(rand.NewPCG(1, uint64(worker))))
		}
		began := time.Now()
		unsent := workThrough(backlogTokens/b.cost, b.workers, func(worker int) error {
			r := random[worker]
			time.Sleep(time.Duration(r.Int64N(int64(time.Second / 2))))
			if b.hasBreaks && r.IntN(8) == 0 {
				time.Sleep(time.Duration(r.Int64N(int64(100 * time.Second))))
			}
			return send(t.Context())
		})
		if unsent != 0 {
			t.Errorf("%d calls got no turn, want 0", unsent)
		}
		took = time.Since(began)
	})
	return refusals.Load(), took
}
