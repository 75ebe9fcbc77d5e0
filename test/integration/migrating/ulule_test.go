package migrating

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"testing"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/ulule/limiter/v3"
	mgin "github.com/ulule/limiter/v3/drivers/middleware/gin"
	"github.com/ulule/limiter/v3/drivers/store/memory"
	"github.com/ulule/limiter/v3/drivers/store/tests"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/ginmw"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/operator"
)

// memoryStore returns ulule's store without its goroutine, which never ends.
func memoryStore() limiter.Store { return memory.NewStoreWithOptions(limiter.StoreOptions{}) }

func TestUluleStore(t *testing.T) {
	simulate(t, "ulule's test", func(t *testing.T, node *cluster.Node) {
		tests.TestStoreSequentialAccess(t, &Store{Node: node, Name: "api"})
	})
	simulate(t, "equal to the memory store", func(t *testing.T, node *cluster.Node) {
		ctx, random := t.Context(), rand.New(rand.NewPCG(1, 2))
		rate := limiter.Rate{Limit: 6, Period: 90 * time.Second}
		theirs, ours := limiter.New(memoryStore(), rate), limiter.New(&Store{Node: node, Name: "api"}, rate)
		for i := range 2000 {
			time.Sleep(time.Duration(random.Int64N(int64(20 * time.Second))))
			count := 1 + random.Int64N(8)
			call := []func(*limiter.Limiter) (limiter.Context, error){
				func(l *limiter.Limiter) (limiter.Context, error) { return l.Get(ctx, "k") },
				func(l *limiter.Limiter) (limiter.Context, error) { return l.Peek(ctx, "k") },
				func(l *limiter.Limiter) (limiter.Context, error) { return l.Increment(ctx, "k", count) },
				func(l *limiter.Limiter) (limiter.Context, error) { return l.Reset(ctx, "k") },
			}[random.IntN(31)/10]
			if want, got := must(call(theirs)), must(call(ours)); got != want {
				t.Fatalf("call %d: got %+v, want %+v", i, got, want)
			}
		}
	})
	simulate(t, "refund", func(t *testing.T, node *cluster.Node) {
		l := limiter.New(&Store{Node: node, Name: "api"}, limiter.Rate{Limit: 6, Period: time.Hour})
		remaining := func(count int64) int64 { return must(l.Increment(t.Context(), "k", count)).Remaining }
		expect(t, "2 4 0 2", remaining(4), remaining(-2), remaining(100), remaining(-3))
	})
}

func TestUluleStoreUnderTheKillSwitch(t *testing.T) {
	for change, reachedAfterwards := range map[string]string{"mode shadow": "true", "mode off": "false"} {
		simulate(t, change, func(t *testing.T, node *cluster.Node) {
			l := limiter.New(&Store{Node: node, Name: "api"}, limiter.Rate{Limit: 10, Period: time.Hour})
			expect(t, "<nil>", operator.Change(node, nil, change))
			for range 50 {
				state := must(l.Get(t.Context(), "k"))
				expect(t, "false 10", state.Reached, state.Remaining)
			}
			expect(t, "<nil>", operator.EndAll(node))
			expect(t, reachedAfterwards, must(l.Get(t.Context(), "k")).Reached)
		})
	}
}

type failingStore struct{ limiter.Store }

func (failingStore) Get(context.Context, string, limiter.Rate) (limiter.Context, error) {
	return limiter.Context{}, errors.New("no connection")
}

func TestUluleDifferences(t *testing.T) {
	gin.SetMode(gin.ReleaseMode)
	serve := func(limit gin.HandlerFunc) http.Handler {
		router := gin.New()
		router.GET("/", gin.RecoveryWithWriter(nil), limit, func(c *gin.Context) { c.String(200, "served") })
		return router
	}
	theirs := func(store limiter.Store, opts ...mgin.Option) http.Handler {
		return serve(mgin.NewMiddleware(limiter.New(store, must(limiter.NewRateFromFormatted("1-M"))), opts...))
	}
	ours := func(node *cluster.Node, key httpmw.Key) http.Handler {
		return serve(ginmw.Middleware(httpmw.New(node, key, httpmw.Responses{X: httpmw.XRateLimit()}).Rule("api", "1/minute fixed")))
	}
	for name, tt := range map[string]struct{ first, second func(*http.Request) }{
		"forged header": {forwardedFor("10.0.0.1"), forwardedFor("10.0.0.2")},
		"IPv6 network":  {from("[2001:db8::1]:1"), from("[2001:db8::2]:1")},
	} {
		simulate(t, name, func(t *testing.T, node *cluster.Node) {
			old, shoal := theirs(memoryStore()), ours(node, httpmw.ClientIP())
			expect(t, "200 200", get(old, "/", tt.first).Code, get(old, "/", tt.second).Code)
			expect(t, "200 429", get(shoal, "/", tt.first).Code, get(shoal, "/", tt.second).Code)
		})
	}
	simulate(t, "denial", func(t *testing.T, node *cluster.Node) {
		time.Sleep(10*time.Second + time.Millisecond)
		old, shoal := theirs(memoryStore()), ours(node, httpmw.ClientIP())
		expect(t, "200 200", get(old, "/").Code, get(shoal, "/").Code)
		a, b := get(old, "/"), get(shoal, "/")
		expect(t, "Limit exceeded  946684870", a.Body, a.Header().Get("Retry-After"), a.Header().Get("X-RateLimit-Reset"))
		expect(t, "application/problem+json 60 946684871", b.Header().Get("Content-Type"), b.Header().Get("Retry-After"), b.Header().Get("X-RateLimit-Reset"))
	})
	simulate(t, "empty key", func(t *testing.T, node *cluster.Node) {
		empty := func(*gin.Context) string { return "" }
		old := theirs(memoryStore(), mgin.WithKeyGetter(empty))
		expect(t, "200 429 400", get(old, "/").Code, get(old, "/").Code, get(ours(node, ginmw.Key(empty)), "/").Code)
	})
	simulate(t, "denied cost", func(t *testing.T, node *cluster.Node) {
		ctx, rule := t.Context(), bucket.MustRule("api", "5 per 90s fixed")
		old := limiter.New(memoryStore(), limiter.Rate{Limit: 5, Period: 90 * time.Second})
		expect(t, "true true", must(old.Increment(ctx, "k", 10)).Reached, must(old.Get(ctx, "k")).Reached)
		expect(t, "false true", must(node.Take(ctx, rule, "k", 10)).Allowed, must(node.Take(ctx, rule, "k", 1)).Allowed)
	})
	expect(t, "500", get(theirs(failingStore{}), "/").Code) // from the panic
}
