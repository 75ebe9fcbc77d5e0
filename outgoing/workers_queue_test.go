package outgoing_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/outgoing"
	"github.com/shoal-dev/shoal/test/sim"
)

// These tests follow "Workers" in docs/recipes.md, with a job queue and with other numbers than the
// printed ones.

// jobQueue is a user's queue of jobs. A job is the host that it calls.
type jobQueue struct {
	t    *testing.T
	jobs chan string

	mu   sync.Mutex
	done map[string]int // by host
	last time.Time      // when the provider got its latest call
	gap  time.Duration  // the longest time between two calls
}

func newJobQueue(t *testing.T) *jobQueue {
	return &jobQueue{t: t, jobs: make(chan string, 10_000), done: map[string]int{}}
}

func (q *jobQueue) add(count int, job string) {
	for range count {
		q.jobs <- job
	}
}

func (q *jobQueue) requeue(job string, delay time.Duration) error {
	time.AfterFunc(delay, func() { q.jobs <- job })
	return nil
}

// receive is the provider's end of a job.
func (q *jobQueue) receive(job string) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.last.IsZero() {
		q.gap = max(q.gap, time.Since(q.last))
	}
	q.done[job]++
	q.last = time.Now()
	return nil
}

func (q *jobQueue) wantDone(job string, least, most int) {
	q.t.Helper()
	q.mu.Lock()
	defer q.mu.Unlock()
	if got := q.done[job]; got < least || got > most {
		q.t.Errorf("at %s, %d jobs for %s are done, want %d to %d", time.Now().UTC().Format(time.Stamp), got, job, least, most)
	}
}

// worker does a job, or requeues it.
type worker func(ctx context.Context, job string) error

// start starts workers, which run until stop is called.
func (q *jobQueue) start(count int, work worker) (stop func()) {
	ctx, cancel := context.WithCancel(q.t.Context())
	var running sync.WaitGroup
	for range count {
		running.Go(func() {
			for ctx.Err() == nil {
				select {
				case job := <-q.jobs:
					if err := work(ctx, job); err != nil {
						q.t.Errorf("a job for %s is lost: %v", job, err)
					}
				case <-ctx.Done():
				}
			}
		})
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// overHTTP returns the printed worker. The provider takes the given time for a call.
func (q *jobQueue) overHTTP(transport *outgoing.Transport, duration time.Duration) worker {
	transport.Base = sender(func(r *http.Request) (*http.Response, error) {
		_ = q.receive(r.URL.Host)
		time.Sleep(duration)
		return answering(fine, http.NoBody)(r)
	})
	client := &http.Client{Transport: transport}
	return func(ctx context.Context, job string) error {
		return doOrRequeue(job, func(host string) error {
			r, _ := http.NewRequestWithContext(ctx, "POST", "https://"+host, nil)
			w, err := client.Do(r)
			if err != nil {
				return err
			}
			return w.Body.Close()
		}, q.requeue)
	}
}

// workersFor returns the printed transport, with the slots that the recipe says to choose.
func workersFor(node *cluster.Node, rule *bucket.Rule, callsPerSecond float64) *outgoing.Transport {
	transport := workerTransport(node, rule)
	transport.Concurrent = slotsRule(transport.Concurrent.Name(), callsPerSecond*transport.Timeout.Seconds())
	return transport
}

// withEachWorker runs a test with the printed worker for HTTP, and with that for mail.
func withEachWorker(t *testing.T, rule *bucket.Rule, callsPerSecond float64, test func(*jobQueue, *cluster.Node, worker)) {
	for name, newWorker := range map[string]func(*jobQueue, *cluster.Node) worker{
		"HTTP": func(q *jobQueue, node *cluster.Node) worker {
			return q.overHTTP(workersFor(node, rule, callsPerSecond), 200*time.Millisecond)
		},
		"mail": func(q *jobQueue, node *cluster.Node) worker {
			return func(ctx context.Context, mail string) error {
				return sendOrRequeue(ctx, node, rule, "smtp.example.com", mail, q.receive, q.requeue)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				q, node := newJobQueue(s.T), s.StartAlone().Node
				test(q, node, newWorker(q, node))
			})
		})
	}
}

// The jobs that exceed a daily quota are done on the next day.
func TestBacklogOutlastsADailyQuota(t *testing.T) {
	withEachWorker(t, bucket.MustRule("provider", "10/second burst 1; 2500/day calendar"), 10, func(q *jobQueue, _ *cluster.Node, work worker) {
		time.Sleep(20 * time.Hour)
		q.add(3000, "api")
		defer q.start(16, work)()
		time.Sleep(3 * time.Hour)
		q.wantDone("api", 2500, 2500)
		time.Sleep(time.Hour + 5*time.Minute)
		q.wantDone("api", 3000, 3000)
	})
}

// An operator raises a used-up monthly quota, and the jobs don't wait for the next month.
func TestBacklogNoticesARaisedQuota(t *testing.T) {
	rule := bucket.MustRule("provider", "5/second burst 1; quota = 200/month calendar")
	withEachWorker(t, rule, 5, func(q *jobQueue, node *cluster.Node, work worker) {
		q.add(1000, "api")
		defer q.start(8, work)()
		time.Sleep(90 * time.Minute)
		q.wantDone("api", 200, 200)
		raise := cluster.Override{Rule: "provider", AllKeys: true, Change: "quota = 2000/month calendar", Until: time.Now().Add(bucket.Day), By: "ann"}
		if _, err := node.Override(q.t.Context(), raise); err != nil {
			q.t.Fatal(err)
		}
		time.Sleep(time.Hour)
		q.wantDone("api", 1000, 1000)
	})
}

// Eight workers serve many accounts. One account has a backlog beyond its limit, and holds up no other.
func TestBusyAccountHoldsNoWorker(t *testing.T) {
	workers := map[string]func(*jobQueue, *cluster.Node, *bucket.Rule) worker{
		"HTTP": func(q *jobQueue, node *cluster.Node, rule *bucket.Rule) worker {
			transport := workerTransport(node, rule)
			transport.MaxWait, transport.Concurrent = time.Minute, nil
			return q.overHTTP(transport, 200*time.Millisecond)
		},
		"mail": func(q *jobQueue, node *cluster.Node, rule *bucket.Rule) worker {
			return func(ctx context.Context, account string) error {
				ctx, cancel := context.WithTimeout(ctx, time.Minute)
				defer cancel()
				return sendOrRequeue(ctx, node, rule, account, account, q.receive, q.requeue)
			}
		},
	}
	for name, newWorker := range workers {
		for _, limits := range []string{"2/second burst 1; 200/day calendar", "2/second burst 1; 200/day", "2/minute burst 1"} {
			t.Run(name+"/"+limits, func(t *testing.T) {
				sim.Run(t, func(s *sim.Cluster) {
					q := newJobQueue(s.T)
					time.Sleep(22 * time.Hour) // the test reaches the last hour before midnight
					defer q.start(8, newWorker(q, s.StartAlone().Node, bucket.MustRule("provider", limits)))()
					q.add(400, "busy")
					const accounts, minutes = 10, 110
					for range minutes {
						for i := range accounts {
							q.add(1, fmt.Sprint("account", i))
						}
						time.Sleep(time.Minute)
					}
					q.wantDone("busy", 200, 225)
					for i := range accounts {
						q.wantDone(fmt.Sprint("account", i), minutes-1, minutes)
					}
				})
			})
		}
	}
}

// A rolling deploy stops 150 waiting workers. Only those with a slot have booked a turn, so the pause
// is usually a second, and about 20 s if the replica that stops has all slots.
func TestDeployHardlyPausesABacklog(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		q, rule := newJobQueue(s.T), bucket.MustRule("provider", "1/second burst 1")
		q.add(1000, "api")
		start := func(r *sim.Replica) (stop func()) { return q.start(50, q.overHTTP(workersFor(r.Node, rule, 1), 0)) }
		stops := map[*sim.Replica]func(){}
		for _, r := range s.Replicas {
			stops[r] = start(r)
		}
		time.Sleep(30 * time.Second)
		for _, old := range s.Others() {
			defer start(s.Join())()
			stops[old]()
			s.Leave(old)
			time.Sleep(5 * time.Second)
		}
		time.Sleep(150 * time.Second)
		q.mu.Lock()
		defer q.mu.Unlock()
		s.Logf("the longest pause is %v", q.gap)
		if most := 22 * time.Second; max(q.gap, time.Since(q.last)) > most {
			s.Errorf("want at most %v", most)
		}
	})
}

// The slots don't lower the rate, even if every call takes almost its whole timeout.
func TestSlowCallsKeepTheRate(t *testing.T) {
	for _, perMinute := range []int{2, 120, 1200} {
		for _, duration := range []time.Duration{time.Second, 19 * time.Second} {
			withNode(t, func(t *testing.T, node *cluster.Node) {
				q, rule := newJobQueue(t), bucket.MustRule("provider", fmt.Sprint(perMinute, "/minute burst 1"))
				q.add(2*perMinute, "api")
				defer q.start(min(2*perMinute, 500), q.overHTTP(workersFor(node, rule, float64(perMinute)/60), duration))()
				time.Sleep(2 * time.Minute)
				q.wantDone("api", 2*perMinute, 2*perMinute)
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
		call := post(workersFor(node, bucket.MustRule("provider", "2/second burst 1"), 2), 0, 0, working(time.Second))
		if unsent := workThrough(100, 100, func(int) error { return call(ctx) }); unsent > 0 {
			t.Errorf("%d calls got no turn, want 0", unsent)
		}
	})
}

// Handlers keep their own client, and pass a backlog at low priority.
func TestHandlersPassABacklog(t *testing.T) {
	const host = "api.example.com" // the handlers' key
	for limit, perSecond := range map[string]float64{"1/second burst 1": 1, "20/second burst 1": 20, "300/minute": 5, "13/minute burst 5": 13.0 / 60, "5 per 10s log": 0.5} {
		t.Run(limit, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				q, node := newJobQueue(s.T), s.StartAlone().Node
				q.add(8000, host)
				rule := bucket.MustRule("provider", limit)
				defer q.start(60, q.overHTTP(workersFor(node, rule.LowPriority(20), perSecond), 200*time.Millisecond))()
				call := inGateway(overHTTP(limit))(s.T, node, working(200*time.Millisecond))
				began := time.Now()
				for i := range 12 {
					time.Sleep(23 * time.Second)
					if err := call(s.Context()); err != nil {
						s.Errorf("handler %d: %v", i, err)
					}
				}
				q.wantDone(host, int(0.6*perSecond*time.Since(began).Seconds()), 8000)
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
