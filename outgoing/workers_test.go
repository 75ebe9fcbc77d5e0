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

// Workers that keep their job send the whole backlog, as fast as the limit allows. Workers that take
// the next job after a WaitError fail most of it.
func TestWorkersKeepTheirJobs(t *testing.T) {
	const jobs = 100
	for name, tt := range map[string]struct {
		recipe  recipe
		workers int
		pauses  bool          // the provider refuses the tenth call, and asks for a pause of a minute
		takes   time.Duration // until the limit and the pause have allowed all jobs
	}{
		"a full queue":       {overHTTP("1/second burst 1"), 16, false, 99 * time.Second},
		"a fixed window":     {overHTTP("40/minute fixed"), 1, false, 2 * time.Minute},
		"a pause":            {withPause, 1, true, 65 * time.Second},
		"a pause of several": {withPause, 6, true, 65 * time.Second},
		"gRPC":               {overGRPC("2/second burst 1"), 24, false, 50 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Long(t)
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				var received atomic.Int64
				c := newCallers(s, tt.recipe, func(context.Context) error {
					if n := received.Add(1); n == 10 && tt.pauses {
						return refusedWith(tryResult(429, "Retry-After", "60"))
					}
					return nil
				})
				began := time.Now()
				workThrough(jobs, tt.workers, func(worker int) error { return retryUntilSent(c.ctx, c.replicas[worker%3]) })
				if took := time.Since(began); received.Load() != jobs || (took-tt.takes).Abs() > 2*time.Second {
					s.Errorf("%d jobs are sent in %v, want %d in %v", received.Load(), took, jobs, tt.takes)
				}

				received.Store(0)
				if unsent := workThrough(jobs, tt.workers, func(worker int) error { return c.replicas[worker%3](c.ctx) }); unsent < jobs/2 {
					s.Errorf("without retries %d of %d jobs fail, want most", unsent, jobs)
				}
			})
		})
	}
}

// Each job posts an order, and the provider redirects to its page. The two requests have their own
// loops, so a page that gets no turn doesn't repeat the order.
func TestWorkersRepeatNoProcessedRequest(t *testing.T) {
	withNode(t, func(t *testing.T, node *cluster.Node) {
		const jobs = 25
		var orders, pages atomic.Int64
		provider := sender(func(r *http.Request) (*http.Response, error) {
			if r.Method == http.MethodPost {
				orders.Add(1)
				return answering(tryResult(http.StatusSeeOther, "Location", "/orders/1"), http.NoBody)(r)
			}
			pages.Add(1)
			return answering(fine, http.NoBody)(r)
		})
		client := workerClient(&outgoing.Transport{Limiter: node, Rule: bucket.MustRule("provider", "1/second burst 1"), Base: provider})
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		send := func(method, path string) (location string, err error) {
			err = retryUntilSent(ctx, func(ctx context.Context) error {
				r, _ := http.NewRequestWithContext(ctx, method, "https://api.example.com"+path, nil)
				w, err := client.Do(r)
				if err != nil {
					return err
				}
				location = w.Header.Get("Location")
				return w.Body.Close()
			})
			return location, err
		}
		workThrough(jobs, 16, func(int) error {
			page, err := send(http.MethodPost, "/orders")
			if err == nil {
				_, err = send(http.MethodGet, page)
			}
			return err
		})
		if orders.Load() != jobs || pages.Load() != jobs {
			t.Errorf("the provider got %d orders and served %d pages, want %d of each", orders.Load(), pages.Load(), jobs)
		}
	})
}

// A worker stops trying when its context or its node ends, whatever keeps it waiting.
func TestWorkerEndsWithItsContextOrNode(t *testing.T) {
	const after = 10500 * time.Millisecond
	for obstacle, limit := range map[string]string{"a distant turn": "1/hour", "a queue": "1/14s", "a pause": "20/second"} {
		for _, want := range []error{context.Canceled, context.DeadlineExceeded, bucket.ErrClosed} {
			t.Run(fmt.Sprint(obstacle, "/", want), func(t *testing.T) {
				sim.Run(t, func(s *sim.Cluster) {
					node := s.StartAlone().Node
					transport := &outgoing.Transport{Limiter: node, Rule: bucket.MustRule("provider", limit), MaxWait: 5 * time.Second}
					if obstacle == "a pause" {
						transport.Pause = outgoing.RetryAfter
					}
					send := post(transport, 0, 0, refusing(tryResult(429, "Retry-After", "60")))
					_ = send(s.Context()) // takes the only token, or begins the pause

					ctx, cancel := context.WithCancel(s.Context())
					defer cancel()
					switch want {
					case context.Canceled:
						time.AfterFunc(after, cancel)
					case context.DeadlineExceeded:
						ctx, cancel = context.WithTimeout(ctx, after)
						defer cancel()
					case bucket.ErrClosed:
						time.AfterFunc(after, func() { _ = node.Close() })
					}
					began := time.Now()
					err := retryUntilSent(ctx, send)
					if took := time.Since(began); !errors.Is(err, want) || took < after || took > after+time.Second {
						s.Errorf("retryUntilSent() = %v after %v, want %v within a second after %v", err, took, want, after)
					}
				})
			})
		}
	}
}

// A worker doesn't repeat a call that was sent, or that can never pass.
func TestWorkerRepeatsOnlyTimeoutsOfTheQueue(t *testing.T) {
	for name, tt := range map[string]struct {
		limit    string
		provider action
	}{
		"a refusal":       {"20/second", refusing(tryResult(429, "Retry-After", "60"))},
		"a slow provider": {"20/second", working(time.Minute)},
		"a limit of 0":    {"0/second", working(0)},
	} {
		withNode(t, func(t *testing.T, node *cluster.Node) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			send, tries := overHTTP(tt.limit)(t, node, tt.provider), 0
			err := retryUntilSent(ctx, func(ctx context.Context) error {
				tries++
				return send(ctx)
			})
			if err == nil || tries != 1 {
				t.Errorf("%s: retryUntilSent() = %v after %d tries, want an error after 1", name, err, tries)
			}
		})
	}
}

// A waiting call is charged before it leaves. A provider with the same token bucket refuses none of
// them. One with the same window or log refuses some, but none if Shoal's count is lower by the
// tokens that can wait at once.
func TestWaitingCallsStayWithinTheProvidersLimit(t *testing.T) {
	const count = 120
	for _, tt := range []struct {
		pace, algorithm string
		isExact         bool
	}{
		{"", "", true},
		{"3/second burst 5; ", "", true},
		{"3/second burst 5; ", "burst 10", true},
		{"", "fixed", false},
		{"", "fixed aligned", false},
		{"", "sliding", false},
		{"3/second burst 5; ", "fixed", false},
		{"3/second burst 5; ", "fixed aligned", false},
		{"3/second burst 5; ", "sliding", false},
		{"3/second burst 5; ", "log", false},
	} {
		limit := func(count int) string { return fmt.Sprintf("%d/minute %s", count, tt.algorithm) }
		t.Run(tt.pace+limit(count), func(t *testing.T) {
			sim.Long(t)
			t.Parallel()
			if refused := refusedCalls(t, tt.pace+limit(count), limit(count)); (refused == 0) != tt.isExact {
				t.Errorf("with its own count, the provider refuses %d calls; want none only under a token bucket", refused)
			}
			if tt.isExact {
				return
			}
			if refused := refusedCalls(t, tt.pace+limit(count-callingWorkers*largestCost), limit(count)); refused != 0 {
				t.Errorf("with the lower count, the provider refuses %d calls, want 0", refused)
			}
		})
	}
}

const callingWorkers, largestCost = 10, 5

// refusedCalls sends calls of mixed costs under our limits, and returns how many of them exceed the
// provider's limit when they arrive.
func refusedCalls(t *testing.T, ours, providers string) int64 {
	rule, providersRule := bucket.MustRule("ours", ours), bucket.MustRule("provider", providers)
	var refused atomic.Int64
	withNode(t, func(t *testing.T, node *cluster.Node) {
		var random [callingWorkers]*rand.Rand
		for worker := range random {
			random[worker] = rand.New(rand.NewPCG(1, uint64(worker)))
		}
		unsent := workThrough(6000, callingWorkers, func(worker int) error {
			r := random[worker]
			if r.IntN(8) == 0 { // a break lets the queue drain, so that it fills up in any part of a window
				time.Sleep(time.Duration(r.Int64N(int64(200 * time.Second))))
			}
			cost := 1 + r.Int64N(largestCost)
			transport := &outgoing.Transport{Limiter: node, Rule: rule, Cost: func(*http.Request) int64 { return cost }}
			return retryUntilSent(t.Context(), post(transport, 0, 0, func(ctx context.Context) error {
				if d, err := node.Take(ctx, providersRule, "account", cost); err != nil || !d.Allowed {
					refused.Add(1)
				}
				return working(time.Duration(r.Int64N(int64(time.Second / 2))))(ctx)
			}))
		})
		if unsent != 0 {
			t.Errorf("%s: %d calls got no turn, want 0", ours, unsent)
		}
	})
	return refused.Load()
}
