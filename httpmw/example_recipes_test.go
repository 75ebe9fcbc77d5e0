package httpmw_test

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
)

// customer is what an outer middleware has found out about the sender of a request.
type customer struct{ id, plan string }

type customerKey struct{}

// Each customer has the limits of a plan.
func Example_plans() {
	node, err := cluster.Start(context.Background(), cluster.Config{})
	if err != nil {
		panic(err)
	}
	defer node.Close()
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})

	plans := map[string]struct{ rate, quota *bucket.Rule }{
		"free": {bucket.MustRule("rate@free", "1/minute"), bucket.MustRule("quota@free", "quota = 1000/month calendar")},
		"gold": {bucket.MustRule("rate@gold", "1000/minute"), bucket.MustRule("quota@gold", "quota = 100000/month calendar")},
	}
	sender := func(r *http.Request) customer { // from the authentication, never from a header alone
		c, _ := r.Context().Value(customerKey{}).(customer)
		return c
	}
	byID := func(r *http.Request) (string, error) { return sender(r).id, nil }
	rateOf := func(r *http.Request) *bucket.Rule { return plans[sender(r).plan].rate }
	quotaOf := func(r *http.Request) *bucket.Rule { return plans[sender(r).plan].quota }
	handler := httpmw.New(node, httpmw.KeyFunc(byID)).RuleBy(rateOf).RuleBy(quotaOf).Wrap(page)

	for _, c := range []customer{{"ann", "free"}, {"ann", "free"}, {"bob", "gold"}, {"bob", "gold"}, {"ann", "gold"}, {"bob", "free"}, {"eve", "unknown"}} {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest("GET", "/", nil).WithContext(context.WithValue(context.Background(), customerKey{}, c)))
		fmt.Println(c.id, w.Code)
	}

	usage, err := node.Usage(context.Background(), plans["gold"].quota, "bob")
	if err != nil {
		panic(err)
	}
	quota := usage.Limits[0]
	fmt.Println(quota.Used, quota.Remaining)
	// Output:
	// ann 200
	// ann 429
	// bob 200
	// bob 200
	// ann 200
	// bob 429
	// eve 400
	// 2 99998
}

// One plan has no limit, and a customer with an unknown plan gets the free one.
func Example_unlimitedPlan() {
	node, err := cluster.Start(context.Background(), cluster.Config{})
	if err != nil {
		panic(err)
	}
	defer node.Close()
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	plans := map[string]*bucket.Rule{"free": bucket.MustRule("rate@free", "2/hour")}
	sender := func(r *http.Request) customer { return r.Context().Value(customerKey{}).(customer) }
	byID := func(r *http.Request) (string, error) { return sender(r).id, nil }

	byPlan := func(r *http.Request) *bucket.Rule { return cmp.Or(plans[sender(r).plan], plans["free"]) }
	isUnlimited := func(r *http.Request) bool { return sender(r).plan == "unlimited" }
	handler := httpmw.New(node, httpmw.KeyFunc(byID)).RuleBy(byPlan, httpmw.SkipIf(isUnlimited)).Wrap(page)

	for _, c := range []customer{{"ann", "unlimited"}, {"eve", "unknown"}} {
		var statuses []int
		for range 3 {
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, httptest.NewRequestWithContext(context.WithValue(context.Background(), customerKey{}, c), "GET", "/", nil))
			statuses = append(statuses, w.Code)
		}
		fmt.Println(c.id, statuses)
	}
	// Output:
	// ann [200 200 200]
	// eve [200 200 429]
}

// Server errors count under the rate, but not under the quota.
func Example_freeErrors() {
	node, err := cluster.Start(context.Background(), cluster.Config{})
	if err != nil {
		panic(err)
	}
	defer node.Close()
	limits := httpmw.New(node, httpmw.Const("ann"))
	page := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/broken" {
			w.WriteHeader(http.StatusInternalServerError)
		}
		fmt.Fprintln(w, "Hello!")
	})

	freeErrors := httpmw.CostAfter(func(status int, _ http.Header) int64 {
		if status >= 500 {
			return 0
		}
		return -1 // a negative number keeps the route's cost
	})
	handler := limits.
		Rule("rate", "5/minute").
		Rule("quota", "quota = 1000/month calendar", freeErrors).
		Wrap(page)

	for _, path := range []string{"/", "/broken", "/broken", "/broken", "/broken", "/broken"} {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		fmt.Print(w.Code, " ")
	}
	usage, err := node.Usage(context.Background(), bucket.MustRule("quota", "quota = 1000/month calendar"), "ann")
	if err != nil {
		panic(err)
	}
	fmt.Println("used:", usage.Limits[0].Used)
	// Output: 200 500 500 500 500 429 used: 1
}

// The first lines of the README: a replica joins the others, and limits one route.
func Example_cluster() {
	run := func(ctx context.Context, secret []byte, search http.Handler) error {
		mux := http.NewServeMux()
		node, err := cluster.Start(ctx, cluster.Config{
			Bind:    ":7946",                       // replicas talk on this port
			Seeds:   []string{"api.internal:7946"}, // a DNS name of all replicas
			Cluster: "api/production",
			Secret:  secret,
		})
		if err != nil {
			return err
		}
		defer node.Close() // hands this replica's counts to the others
		if err := node.WaitReady(ctx); err != nil {
			return err
		}

		limits := httpmw.New(node, httpmw.ClientIP())
		mux.Handle("GET /search", limits.Rule("search", "10/second; quota = 10000/day calendar").Wrap(search))

		return http.ListenAndServe(":8080", mux)
	}
	fmt.Println(run(context.Background(), []byte(os.Getenv("SECRET")), http.NotFoundHandler()))
}

// The recipes of the README.
func Example_recipes() {
	ctx := context.Background()
	node, err := cluster.Start(ctx, cluster.Config{})
	if err != nil {
		panic(err)
	}
	defer node.Close()
	mux := http.NewServeMux()
	export := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {})
	upload := export

	// Count by API key. Authenticate first, or each invented key gets its own limit.
	limits := httpmw.New(node, httpmw.Hashed(httpmw.Header("X-API-Key")))
	mux.Handle("POST /import", limits.Rule("import", "5/hour").Wrap(upload))

	// At most 2 exports run at a time, for all clients together.
	mux.Handle("GET /export", limits.Rule("export", "2 concurrent", httpmw.Const("all")).Wrap(export))

	// Without HTTP:
	perUser := bucket.MustRule("per user", "1000/hour")
	decision, err := node.Take(ctx, perUser, "alice", 1)

	fmt.Println(decision.Remaining, err)
	ask := func(method, path string) (status int) {
		for range 6 {
			r := httptest.NewRequest(method, path, nil)
			r.Header.Set("X-API-Key", "key of alice")
			w := httptest.NewRecorder()
			mux.ServeHTTP(w, r)
			status = w.Code
		}
		return status
	}
	fmt.Println(ask("POST", "/import"), ask("GET", "/export"))
	// Output:
	// 999 <nil>
	// 429 200
}

// An abuse filter bans a client under the key that the route counts by.
func Example_block() {
	node, err := cluster.Start(context.Background(), cluster.Config{})
	if err != nil {
		panic(err)
	}
	defer node.Close()
	api := bucket.MustRule("api", "1000/day fixed")

	for _, keyFunc := range []httpmw.Key{httpmw.ClientIP(), httpmw.Bearer(), httpmw.Hashed(httpmw.Header("Authorization"))} {
		ban := func(r *http.Request) error {
			key, err := keyFunc.Key(r) // under PerRoute: All(Route(), keyFunc)
			if err != nil {
				return err
			}
			return node.Block(context.WithoutCancel(r.Context()), api, key, time.Hour)
		}
		quiet := httpmw.Log(slog.New(slog.DiscardHandler))
		handler := httpmw.New(node, keyFunc, quiet).With(api).Wrap(http.NotFoundHandler())

		r, w := httptest.NewRequest("GET", "/", nil), httptest.NewRecorder()
		r.RemoteAddr = "[2001:db8::7]:4711"
		r.Header.Set("Authorization", "Bearer abc")
		if err := ban(r); err != nil {
			panic(err)
		}
		handler.ServeHTTP(w, r)
		fmt.Println(w.Code, w.Header().Get("Retry-After"))
	}
	// Output:
	// 429 3600
	// 429 3600
	// 429 3600
}
