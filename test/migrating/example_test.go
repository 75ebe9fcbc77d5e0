// Package migrating runs the code of the guides in docs/migrating.
//
// Each Go block of a guide is a part of an Example in this package, or in contrib/envoyrls. The
// test test/docs/docs_test.go compares the guides with the Examples. So the code in the guides
// compiles, and its output is as the guides promise: the remaining tokens, the denied requests, and
// the effect of a refund or a reset.
//
// The table of features in the guide for Flask-Limiter names the Examples of example_flask_test.go.
//
// Each Example uses a standalone node, which opens no socket. With Bind, Seeds and a Secret in the
// cluster.Config, the same code runs on one of many replicas.
//
// The statements of the guides about other systems are not tested. Each guide names the version of
// the other system.
//
// To change the code of a guide, change the Example first, and then copy the lines to the guide.
package migrating

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
)

// start starts a standalone node.
func start(ctx context.Context) *cluster.Node {
	node, err := cluster.Start(ctx, cluster.Config{})
	if err != nil {
		log.Fatal(err)
	}
	return node
}

func get(h http.Handler, paths ...string) {
	for _, path := range paths {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		fmt.Printf("%s %d %q\n", path, w.Code, w.Header().Get("X-RateLimit-Remaining"))
	}
}

// From Flask-Limiter: docs/migrating/flask-limiter.md.
func Example_flaskLimiter() {
	ctx := context.Background()
	node := start(ctx)
	defer node.Close()
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})

	// ClientIP is get_remote_address. Behind proxies, name their networks.
	limits := httpmw.New(node, httpmw.ClientIP(), httpmw.Responses{X: httpmw.XRateLimit(), ByAccept: true})
	defaults := limits.Rule("default", "200/day fixed; 50/hour fixed", httpmw.PerRoute())

	mux := http.NewServeMux()
	mux.Handle("GET /list", defaults.Wrap(page))                                              // default_limits
	mux.Handle("GET /slow", limits.Rule("slow", "1/day fixed").Wrap(page))                    // @limiter.limit("1/day")
	mux.Handle("GET /both", defaults.Rule("both", "1/second").Wrap(page))                     // override_defaults=False
	mux.Handle("GET /ping", page)                                                             // @limiter.exempt
	mux.Handle("GET /key", limits.Rule("key", "5/minute", httpmw.Header("X-Key")).Wrap(page)) // key_func

	get(mux, "/list", "/slow", "/slow", "/ping", "/key")
	// Output:
	// /list 200 "49"
	// /slow 200 "0"
	// /slow 429 "0"
	// /ping 200 ""
	// /key 400 ""
}

// From Gubernator: docs/migrating/gubernator.md.
func Example_gubernator() {
	ctx := context.Background()
	node := start(ctx)
	defer node.Close()

	// RateLimitReq{Name: "requests", UniqueKey: "account:12345", Hits: 1, Limit: 10, Duration: 60_000}
	requests := bucket.MustRule("requests", "10/minute fixed") // TOKEN_BUCKET
	decision, err := node.Take(ctx, requests, "account:12345", 1)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(decision.Allowed, decision.Remaining, decision.ResetAfter)

	// Algorithm: LEAKY_BUCKET, Burst: 20
	smooth := bucket.MustRule("smooth", "10/minute burst 20")
	decision, err = node.Take(ctx, smooth, "account:12345", 15)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(decision.Allowed, decision.Remaining)

	// Hits: 0, Hits: -15 and RESET_REMAINING
	peeked, err := node.Peek(ctx, smooth, "account:12345", 0)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(peeked.Remaining)
	if err := node.Refund(ctx, decision.Receipt); err != nil {
		log.Fatal(err)
	}
	if err := node.Reset(ctx, requests, "account:12345"); err != nil {
		log.Fatal(err)
	}
	// Output:
	// true 9 1m0s
	// true 5
	// 5
}

// From redis_rate: docs/migrating/redis_rate.md.
func Example_redisRate() {
	ctx := context.Background()
	node := start(ctx)
	defer node.Close()

	// limiter.Allow(ctx, "user:1", redis_rate.PerMinute(60))
	api := bucket.MustRule("api", "60/minute")
	res, err := node.Take(ctx, api, "user:1", 1)
	if err != nil {
		log.Fatal(err) // only if ctx has ended or the node is closed
	}
	if !res.Allowed {
		fmt.Println("retry after", res.RetryAfter)
	}
	fmt.Println(res.Remaining, res.ResetAfter.Round(time.Second))

	// redis_rate.Limit{Rate: 10, Burst: 50, Period: time.Second}
	export, err := bucket.NewRule("export", []bucket.Limit{{Count: 10, Burst: 50, Per: time.Second}})
	if err != nil {
		log.Fatal(err)
	}
	res, err = node.Take(ctx, export, "user:1", 50) // AllowN
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(res.Allowed, res.Remaining)
	// Output:
	// 59 1s
	// true 0
}
