package migrating

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

// show prints the status and the remaining tokens of a request for each path.
func show(h http.Handler, paths ...string) {
	for _, path := range paths {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		fmt.Printf("%s %d %q\n", path, w.Code, w.Header().Get("X-RateLimit-Remaining"))
	}
}

// From Flask-Limiter: docs/migrating/flask-limiter.md.
func Example_flaskLimiter() {
	node := start()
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

	show(mux, "/list", "/slow", "/slow", "/ping", "/key")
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
	node := start()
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
	node := start()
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
