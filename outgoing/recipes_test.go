package outgoing_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/outgoing"
	"github.com/shoal-dev/shoal/test/sim"
)

// These tests run the recipes of docs/recipes.md on three replicas, in simulated time.

// action is a call to a provider, or the provider's work for one.
type action = func(context.Context) error

// recipe returns the call that one replica makes to a provider.
type recipe func(t *testing.T, node *cluster.Node, provider action) action

// refusedWith is the error of a provider that refuses. Over gRPC, it names no time.
type refusedWith http.Response

func (refusedWith) Error() string              { return "refused" }
func (refusedWith) GRPCStatus() *status.Status { return status.New(codes.ResourceExhausted, "quota") }

func working(d time.Duration) action {
	return func(ctx context.Context) error {
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// post returns a call with a body of the given size in bytes.
func post(transport *outgoing.Transport, timeout time.Duration, size int, provider action) action {
	transport.Base = sender(func(r *http.Request) (*http.Response, error) {
		err := provider(r.Context())
		if w, ok := errors.AsType[refusedWith](err); ok {
			return answering(http.Response(w), http.NoBody)(r)
		}
		if err != nil {
			return nil, err
		}
		return answering(fine, http.NoBody)(r)
	})
	client, body := &http.Client{Transport: transport, Timeout: timeout}, strings.Repeat("a", size)
	return func(ctx context.Context) error {
		r, _ := http.NewRequestWithContext(ctx, "POST", "https://api.example.com", strings.NewReader(body))
		w, err := client.Do(r)
		if err != nil {
			return err
		}
		defer w.Body.Close()
		if w.StatusCode != http.StatusOK {
			return refusedWith(*w)
		}
		return nil
	}
}

func overHTTP(limit string) recipe {
	return func(_ *testing.T, node *cluster.Node, provider action) action {
		return post(&outgoing.Transport{Limiter: node, Rule: bucket.MustRule("provider", limit)}, 10*time.Second, 0, provider)
	}
}

func overGRPC(t *testing.T, node *cluster.Node, provider action) action {
	limit := &outgoing.Interceptor{Limiter: node, Rule: bucket.MustRule("provider", "20/second burst 1")}
	client, _ := connect(t, handler{serve: provider}, limit)
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		_, err := unary(ctx, client)
		return err
	}
}

// toModel returns the recipe for language models, for calls with a true cost in tokens.
func toModel(size int, cost int64) recipe {
	return func(_ *testing.T, node *cluster.Node, provider action) action {
		ask := post(modelTransport(node, "large"), 30*time.Second, size, provider)
		return func(ctx context.Context) error {
			ctx, settle := outgoing.WithSettle(ctx)
			if err := ask(ctx); err != nil {
				return err
			}
			return settle(cost)
		}
	}
}

// inGateway makes the calls for the clients of an HTTP server, which hang up after 5 s.
func inGateway(r recipe) recipe { return hangingUp(5*time.Second, r) }

func hangingUp(after time.Duration, r recipe) recipe {
	return func(t *testing.T, node *cluster.Node, provider action) action {
		call := r(t, node, provider)
		return func(ctx context.Context) error {
			ctx, hangUp := context.WithCancel(context.WithValue(ctx, http.ServerContextKey, &http.Server{}))
			defer hangUp()
			defer time.AfterFunc(after, hangUp).Stop()
			return call(ctx)
		}
	}
}

// callers makes calls on all replicas.
type callers struct {
	ctx      context.Context
	replicas []action
	random   *rand.Rand
	running  sync.WaitGroup
	answers  atomic.Int64
}

func newCallers(s *sim.Cluster, r recipe, provider action) *callers {
	c := &callers{ctx: s.Context(), random: rand.New(rand.NewPCG(1, 2))}
	for _, replica := range s.Replicas {
		c.replicas = append(c.replicas, r(s.T, replica.Node, provider))
	}
	return c
}

// offer begins calls for the time d, and returns the number of answers that came meanwhile.
func (c *callers) offer(perSecond float64, d time.Duration) (answers float64) {
	before := c.answers.Load()
	for end := time.Now().Add(d); time.Now().Before(end); {
		call := c.replicas[c.random.IntN(len(c.replicas))]
		c.running.Go(func() {
			if call(c.ctx) == nil {
				c.answers.Add(1)
			}
		})
		time.Sleep(time.Duration((0.5 + c.random.Float64()) / perSecond * float64(time.Second)))
	}
	return float64(c.answers.Load() - before)
}

// Under any overload, the answers that come in time reach 90 % of what the limit permits.
func TestRecipesUnderOverload(t *testing.T) {
	sim.Long(t)
	const quick = 300 * time.Millisecond
	for name, tt := range map[string]struct {
		recipe    recipe
		work      time.Duration
		perSecond float64 // the calls that the scarcest limit permits
		period    time.Duration
	}{
		"HTTP":                    {overHTTP("20/second burst 1"), quick, 20, 15 * time.Second},
		"HTTP in a gateway":       {inGateway(overHTTP("20/second burst 1")), quick, 20, 15 * time.Second},
		"gRPC":                    {overGRPC, quick, 20, 15 * time.Second},
		"a model's tokens":        {toModel(2000, 1000), 2 * time.Second, 1.5, time.Minute},
		"a model's requests":      {toModel(0, 100), time.Second, 500.0 / 60, 30 * time.Second},
		"a model's slots":         {toModel(0, 500), 10 * time.Second, 2, time.Minute},
		"a model in a gateway":    {inGateway(toModel(2000, 1000)), time.Second, 1.5, time.Minute},
		"a model, a low estimate": {toModel(0, 1000), 2 * time.Second, 1.5, 2 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				c := newCallers(s, tt.recipe, working(tt.work))
				defer c.running.Wait()
				measure := func(phase string, load float64) {
					share := c.offer(load*tt.perSecond, tt.period) / (tt.perSecond * tt.period.Seconds())
					s.Logf("%s: %.0f %% of the limit", phase, 100*share)
					if share < 0.9 || share > 1.1 {
						s.Fail()
					}
				}
				c.offer(5*tt.perSecond, tt.period) // uses the burst up, and fills the queues
				measure("5 times the limit", 5)
				measure("1.25 times the limit", 1.25)
				c.offer(50*tt.perSecond, time.Second)
				measure("after a spike", 1)
			})
		})
	}
}

// Answers come in time even if the usual wait would leave too little for the provider.
func TestOverloadWithLittleTime(t *testing.T) {
	sim.Long(t)
	const s = time.Second
	paced := overHTTP("4/second burst 1")
	for name, tt := range map[string]struct {
		recipe    recipe
		work      time.Duration
		perSecond float64
	}{
		"a slow provider":          {paced, 7 * s, 4},
		"a slow model":             {toModel(0, 500), 20 * s, 1},
		"hang-ups in the queue":    {hangingUp(s, paced), s / 4, 4},
		"hang-ups during the work": {hangingUp(4*s, paced), 2 * s, 4},
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				c := newCallers(s, tt.recipe, working(tt.work))
				defer c.running.Wait()
				period := time.Duration(100/tt.perSecond) * time.Second
				c.offer(2*tt.perSecond, period)
				if answers := c.offer(2*tt.perSecond, period); answers < 90 {
					s.Errorf("%v answers, want about 100", answers)
				}
			})
		})
	}
}

// Calls that come faster than a message travels get their turns and slots at the last moment.
func TestOverloadAtAHighRate(t *testing.T) {
	for name, tt := range map[string]struct {
		slots     *bucket.Rule
		perSecond float64
	}{"turns": {nil, 500}, "slots": {bucket.MustRule("calls", "20 concurrent"), 80}} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				c := newCallers(s, func(_ *testing.T, node *cluster.Node, provider action) action {
					rule := bucket.MustRule("provider", "500/second burst 1")
					return post(&outgoing.Transport{Limiter: node, Rule: rule, Concurrent: tt.slots}, time.Second, 0, provider)
				}, working(time.Second/4))
				defer c.running.Wait()
				c.offer(2000, time.Second)
				if answers := c.offer(2000, time.Second); answers < 0.9*tt.perSecond {
					s.Errorf("%v answers, want %v", answers, tt.perSecond)
				}
			})
		})
	}
}

// Cheap and costly calls compete under all three rules. The tokens are used, and not exceeded.
func TestOverloadWithMixedCosts(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		var calls, tokens atomic.Int64
		c := newCallers(s, func(t *testing.T, node *cluster.Node, provider action) action {
			return func(ctx context.Context) error {
				size, cost := 0, int64(500)
				if calls.Add(1)%5 == 0 {
					size, cost = 32_000, 8500
				}
				err := toModel(size, cost)(t, node, provider)(ctx)
				if err == nil {
					tokens.Add(cost)
				}
				return err
			}
		}, working(time.Second))
		defer c.running.Wait()
		c.offer(10, 30*time.Second)
		tokens.Store(0)
		c.offer(10, time.Minute)
		if n := tokens.Load(); n < 81_000 || n > 90_000+8500 {
			s.Errorf("%d tokens in a minute, want about 90,000", n)
		}
	})
}

// A provider that refuses for 5 minutes gets few requests, and calls go on a minute later at most.
func TestRecipesBackOff(t *testing.T) {
	sim.Long(t)
	for name, tt := range map[string]struct {
		recipe  recipe
		refusal http.Response
	}{
		"no time":       {overHTTP("20/second burst 1"), answer(429)},
		"a large burst": {overHTTP("1000/minute"), answer(429, "Retry-After", "soon")},
		"a short time":  {overHTTP("20/second burst 1"), answer(418, "Retry-After", "1")},
		"a day":         {toModel(0, 100), answer(429, "Retry-After", "86400")},
		"gRPC":          {recipe: overGRPC},
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				var refused atomic.Int64
				end := time.Now().Add(5 * time.Minute)
				c := newCallers(s, tt.recipe, func(context.Context) error {
					time.Sleep(300 * time.Millisecond)
					if time.Now().After(end) {
						return nil
					}
					refused.Add(1)
					return refusedWith(tt.refusal)
				})
				defer c.running.Wait()
				c.offer(5, 6*time.Minute)
				answers := c.offer(5, 10*time.Second)
				s.Logf("%d refusals, and then %v answers to 50 calls", refused.Load(), answers)
				if refused.Load() > 15 || answers < 45 {
					s.Fail()
				}
			})
		})
	}
}

// Calls that are refused together cause one pause, and a slow probe holds the others for 2 s.
func TestSlowProbe(t *testing.T) {
	withNode(t, func(t *testing.T, node *cluster.Node) {
		began := time.Now()
		var mu sync.Mutex
		sent := map[int]int{} // by the second
		call := post(&outgoing.Transport{Limiter: node, Rule: bucket.MustRule("provider", "100/second")}, 0, 0, func(ctx context.Context) error {
			second := int(time.Since(began).Seconds())
			mu.Lock()
			sent[second]++
			mu.Unlock()
			if second > 2 {
				return working(time.Minute)(ctx)
			}
			time.Sleep(time.Millisecond)
			return refusedWith(answer(429))
		})
		var jobs sync.WaitGroup
		for range 20 {
			jobs.Go(func() {
				for call(t.Context()) != nil {
				}
			})
		}
		jobs.Wait()
		if got, want := fmt.Sprint(sent), "map[0:20 1:1 3:1 5:19]"; got != want {
			t.Errorf("requests by the second: %s, want %s", got, want)
		}
	})
}

// A user who repeats an oversized prompt doesn't stop the calls of the others.
func TestRepeatedOversizedPrompt(t *testing.T) {
	withNode(t, func(t *testing.T, node *cluster.Node) {
		refuse := func(context.Context) error { return refusedWith(answer(429, "Retry-After", "86400")) }
		oversized := post(modelTransport(node, "large"), 10*time.Second, 500_000, refuse)
		usual := post(modelTransport(node, "large"), 10*time.Second, 0, working(time.Second))
		for range 10 {
			if first, second := oversized(t.Context()), usual(t.Context()); first == nil || second != nil {
				t.Fatalf("the oversized prompt: %v; the usual one: %v", first, second)
			}
		}
	})
}

// A call takes no slot that comes too late to ask for its tokens.
func TestLateSlot(t *testing.T) {
	withNode(t, func(t *testing.T, node *cluster.Node) {
		transport := modelTransport(node, "large")
		transport.MaxWait, transport.Concurrent = time.Second, bucket.MustRule("calls", "1 concurrent")
		release, _, err := node.Acquire(t.Context(), transport.Concurrent, "large")
		if err != nil {
			t.Fatal(err)
		}
		defer release()
		began := time.Now()
		err = post(transport, 0, 0, working(0))(t.Context())
		if waited := time.Since(began); err == nil || waited > 950*time.Millisecond {
			t.Errorf("%v after %v; want an error well before MaxWait", err, waited)
		}
	})
}

func TestFallbackToAnotherModel(t *testing.T) {
	withNode(t, func(t *testing.T, node *cluster.Node) {
		refuse := func(context.Context) error { return refusedWith(answer(429, "Retry-After", "60")) }
		large := post(modelTransport(node, "large"), 10*time.Second, 0, refuse)
		small := post(modelTransport(node, "small"), 10*time.Second, 0, working(time.Second))
		for range 10 {
			if first, second := large(t.Context()), small(t.Context()); first == nil || second != nil {
				t.Fatalf("the large model: %v; the small one: %v", first, second)
			}
		}
	})
}

func TestBackgroundCallsLetUsersPass(t *testing.T) {
	withNode(t, func(t *testing.T, node *cluster.Node) {
		job := post(backgroundTransport(node, "large"), 0, 10_000, working(time.Second))
		user := post(modelTransport(node, "large"), 0, 10_000, working(0))
		ctx, stop := context.WithCancel(t.Context())
		var workers sync.WaitGroup
		defer workers.Wait()
		defer stop()
		for range 40 {
			workers.Go(func() {
				for ctx.Err() == nil {
					_ = job(ctx)
				}
			})
		}
		for range 10 {
			time.Sleep(10 * time.Second)
			began := time.Now()
			if err := user(ctx); err != nil || time.Since(began) > time.Second {
				t.Errorf("%v after %v", err, time.Since(began))
			}
		}
	})
}
