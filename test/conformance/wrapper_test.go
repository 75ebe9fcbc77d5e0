package conformance

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gin-gonic/gin"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/bucket/buckettest"
	"github.com/shoal-dev/shoal/contrib/ginmw"
	"github.com/shoal-dev/shoal/grpcmw"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/ownlimit"
	"github.com/shoal-dev/shoal/test/sim"
)

// audit is a user's wrapper that records each call that reads or changes a bucket.
type audit struct {
	bucket.Limiter
	mu    sync.Mutex
	calls []string
}

func (a *audit) record(call ...any) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.calls = append(a.calls, strings.TrimSpace(fmt.Sprintln(call...)))
}

// expect compares the calls so far, in any order.
func (a *audit) expect(t testing.TB, want ...string) {
	t.Helper()
	if got, want := slices.Sorted(slices.Values(a.calls)), slices.Sorted(slices.Values(want)); !slices.Equal(got, want) {
		t.Errorf("the wrapper saw %q, want %q", got, want)
	}
}

func (a *audit) Take(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
	a.record("Take", rule.Name(), key, tokens)
	return a.Limiter.Take(ctx, rule, key, tokens)
}

func (a *audit) TakeAtMost(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
	a.record("TakeAtMost", rule.Name(), key, tokens)
	return a.Limiter.TakeAtMost(ctx, rule, key, tokens)
}

func (a *audit) TakeAll(ctx context.Context, charges []bucket.Charge) (bucket.Decisions, error) {
	for _, c := range charges {
		a.record("TakeAll", c.Rule.Name(), c.Key, c.Tokens)
	}
	return a.Limiter.TakeAll(ctx, charges)
}

func (a *audit) Peek(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
	a.record("Peek", rule.Name(), key, tokens)
	return a.Limiter.Peek(ctx, rule, key, tokens)
}

func (a *audit) Settle(ctx context.Context, receipt bucket.Receipt, tokens int64) (bucket.Decision, error) {
	a.record("Settle", tokens)
	return a.Limiter.Settle(ctx, receipt, tokens)
}

func (a *audit) Adjust(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
	a.record("Adjust", rule.Name(), key, tokens)
	return a.Limiter.Adjust(ctx, rule, key, tokens)
}

func (a *audit) Usage(ctx context.Context, rule *bucket.Rule, key string) (bucket.Usage, error) {
	a.record("Usage", rule.Name(), key)
	return a.Limiter.Usage(ctx, rule, key)
}

func (a *audit) Reset(ctx context.Context, rule *bucket.Rule, key string) error {
	a.record("Reset", rule.Name(), key)
	return a.Limiter.Reset(ctx, rule, key)
}

func (a *audit) Block(ctx context.Context, rule *bucket.Rule, key string, d time.Duration) error {
	a.record("Block", rule.Name(), key, d)
	return a.Limiter.Block(ctx, rule, key, d)
}

// wrappingFrontends are the frontends that accept a wrapper. The JSON API and /auth need a node.
var wrappingFrontends = []string{"httpmw", "gin", "Fiber", "grpcmw", "Envoy"}

func TestWrapperSeesOnlyTheCharges(t *testing.T) {
	gin.SetMode(gin.ReleaseMode)
	for _, frontend := range wrappingFrontends {
		t.Run(frontend, func(t *testing.T) {
			scenario{rules: "rules: {site/user: 2/day calendar, site/team: 9/hour}", run: func(w *world) {
				seen := &audit{Limiter: w.node}
				w.wrapper = seen
				w.expect(ann, "ok")
				w.expect(ann.and(team, "blue"), "ok")
				w.expect(ann, "no:*")
				seen.expect(w, "Take site/user ann 1", "TakeAll site/user ann 1", "TakeAll site/team blue 1", "Take site/user ann 1")
			}}.runAgainst(t, frontend)
		})
	}
}

// The middleware asks the node when a debt is paid, and the wrapper sees only the charge of the debt.
func TestWrapperSeesNoPeekForHeaders(t *testing.T) {
	scenario{rules: "rules: {site/user: 2/hour fixed}", run: func(w *world) {
		seen := &audit{Limiter: w.node}
		w.wrapper = seen
		w.expectMoreIn(ann.costingAfterwards(4), "7200")
		seen.expect(w, "Take site/user ann 1", "Settle 4")
	}}.runAgainst(t, "httpmw")
}

// route serves a request of Ann under the rule that choose returns. handler reports whether the login
// has succeeded. With countsFailures, the limit has the option OnlyStatus.
type route func(ctx context.Context, choose func() *bucket.Rule, countsFailures bool, handler func() bool)

// routes returns a constructor of a route for each middleware.
func routes() map[string]func(bucket.Limiter) route {
	gin.SetMode(gin.ReleaseMode)
	ginApp := func(limits *httpmw.Limits, h http.Handler) http.Handler {
		router := gin.New()
		router.GET("/", ginmw.Middleware(limits), gin.WrapH(h))
		return router
	}
	return map[string]func(bucket.Limiter) route{
		"httpmw": httpRoute((*httpmw.Limits).Wrap), "gin": httpRoute(ginApp), "Fiber": httpRoute(fiberApp), "grpcmw": grpcRoute,
	}
}

func httpRoute(wrap func(*httpmw.Limits, http.Handler) http.Handler) func(bucket.Limiter) route {
	return func(l bucket.Limiter) route {
		limits := httpmw.New(l, httpmw.Header("X-User"), httpmw.Log(slog.New(slog.DiscardHandler)))
		return func(ctx context.Context, choose func() *bucket.Rule, countsFailures bool, handler func() bool) {
			var options []httpmw.Option
			if countsFailures {
				options = append(options, httpmw.OnlyStatus(http.StatusUnauthorized))
			}
			limited := limits.RuleBy(func(*http.Request) *bucket.Rule { return choose() }, options...)
			record(wrap(limited, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				if handler() {
					w.WriteHeader(http.StatusOK)
				} else {
					w.WriteHeader(http.StatusUnauthorized)
				}
			})), ann.http("/").WithContext(ctx))
		}
	}
}

func grpcRoute(l bucket.Limiter) route {
	limits := grpcmw.New(l, grpcmw.Metadata("x-user"), grpcmw.Log(slog.New(slog.DiscardHandler)))
	return func(ctx context.Context, choose func() *bucket.Rule, countsFailures bool, handler func() bool) {
		var options []grpcmw.Option
		if countsFailures {
			options = append(options, grpcmw.OnlyStatus(codes.Unauthenticated))
		}
		intercept := limits.RuleBy(func(*grpcmw.Call) *bucket.Rule { return choose() }, options...).Unary()
		_, _ = intercept(ann.grpc(ctx, new(stream)), nil, &grpc.UnaryServerInfo{}, func(context.Context, any) (any, error) {
			if handler() {
				return nil, nil
			}
			return nil, status.Error(codes.Unauthenticated, "wrong password")
		})
	}
}

// The admin page learns that customers have their own limits, but not through the wrapper.
func TestWrapperSeesNoReportOfOwnLimits(t *testing.T) {
	for name, newRoute := range routes() {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(c *sim.Cluster) {
				for _, limiter := range []bucket.Limiter{c.StartAlone().Node, buckettest.New(c.T)} {
					seen := &audit{Limiter: limiter}
					serve := newRoute(struct{ bucket.Limiter }{seen})
					for _, text := range []string{"100/month calendar", "500/month calendar"} {
						serve(c.Context(), func() *bucket.Rule { return bucket.MustRule("api", text) }, false, func() bool { return true })
					}
					seen.expect(c.T, "Take api ann 1", "Take api ann 1")
					if ok, err := ownlimit.IsReported(c.Context(), limiter, bucket.MustRule("api", "1/day")); !ok || err != nil {
						c.Errorf("IsReported(%T) = %t, %v; want true", limiter, ok, err)
					}
				}
			})
		})
	}
}

// A slow login holds the only token. A second login queues behind it in vain, and a third one fails.
// All three read or charge the spent bucket.
func TestWrapperSeesNoSpentBucket(t *testing.T) {
	for name, newRoute := range routes() {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(c *sim.Cluster) {
				seen, rule := &audit{Limiter: c.StartAlone().Node}, bucket.MustRule("login", "1/hour fixed")
				serve := newRoute(seen)
				login := func(takes time.Duration, succeeds bool) {
					serve(c.Context(), func() *bucket.Rule { return rule }, true, func() bool { time.Sleep(takes); return succeeds })
				}
				var slow sync.WaitGroup
				slow.Go(func() { login(10*time.Second, true) })
				time.Sleep(time.Second)
				login(0, true)
				slow.Wait()
				login(0, false)
				seen.expect(c.T, "Take login ann 1", "Take login ann 1", "Settle 0", "Take login ann 1")
			})
		})
	}
}

// detached is a user's wrapper that makes its own context.
type detached struct{ bucket.Limiter }

func (d detached) Take(_ context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
	return d.Limiter.Take(context.Background(), rule, key, tokens)
}

func (d detached) TakeAll(_ context.Context, charges []bucket.Charge) (bucket.Decisions, error) {
	return d.Limiter.TakeAll(context.Background(), charges)
}

func (d detached) Peek(_ context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
	return d.Limiter.Peek(context.Background(), rule, key, tokens)
}

func TestWrapperWithItsOwnContextGetsTheSameDecisions(t *testing.T) {
	gin.SetMode(gin.ReleaseMode)
	for _, frontend := range wrappingFrontends {
		t.Run(frontend, func(t *testing.T) {
			scenario{rules: "rules: {site/user: 2/hour fixed, site/team: 9/hour fixed}", run: func(w *world) {
				w.wrapper = detached{w.node}
				w.expect(ann.andFree(team, "blue"), "ok ok no:3600")
				w.expectUsed(team, "blue", 0)
				_, err := w.node.Adjust(w.Context(), w.rule(charge{by: team}), "blue", 10)
				w.must(err)
				w.expect(by(user, "bob").andFree(team, "blue"), "no:3600") // a debt denies a cost of 0
			}}.runAgainst(t, frontend)
		})
	}
}
