package migrating

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/ulule/limiter/v3"
	mgin "github.com/ulule/limiter/v3/drivers/middleware/gin"
	"github.com/ulule/limiter/v3/drivers/store/memory"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/ginmw"
	"github.com/shoal-dev/shoal/httpmw"
)

// memoryStore returns ulule's store without its goroutine, which never ends.
func memoryStore() limiter.Store { return memory.NewStoreWithOptions(limiter.StoreOptions{}) }

// A login guard charges each attempt, and refunds those that it refuses. ulule has counted a refused
// attempt, but Shoal hasn't, so a refund without the receipt would erase an earlier failure.
func TestUluleLoginGuard(t *testing.T) {
	simulate(t, "wrong passwords", func(t *testing.T, node *cluster.Node) {
		ctx, rule := t.Context(), bucket.MustRule("login", "10/hour fixed")
		old := limiter.New(memoryStore(), limiter.Rate{Limit: 10, Period: time.Hour})
		var theirs, ours int // the passwords that were checked
		for range 100 {
			if must(old.Increment(ctx, "k", 1)).Reached {
				must(old.Increment(ctx, "k", -1))
			} else {
				theirs++
			}
			if d := must(node.Take(ctx, rule, "k", 1)); !d.Allowed {
				expect(t, "<nil>", node.Refund(ctx, d.Receipt))
			} else {
				ours++
			}
		}
		expect(t, "10 10", theirs, ours)
	})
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
