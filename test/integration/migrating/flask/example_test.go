// These programs show the features of Flask-Limiter in Shoal. docs/migrating/flask-limiter.md lists them.
package flask_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
)

// Limiter(key_func): the second argument of New says who is counted.
func Example_keyFunc() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	limits := httpmw.New(node, httpmw.Header("X-User"))
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	api := limits.Rule("api", "1/minute").Wrap(page)

	for _, user := range []string{"alice", "alice", "bob"} {
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil)
		r.Header.Set("X-User", user)
		api.ServeHTTP(w, r)
		fmt.Println(user, w.Code)
	}

	// Output:
	// alice 200
	// alice 429
	// bob 200
}

// @limiter.limit("1/minute", key_func=...): a limit can have a key of its own.
func Example_keyFuncOfALimit() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	limits := httpmw.New(node, httpmw.ClientIP())
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	api := limits.Rule("api", "1/minute", httpmw.Header("X-User")).Wrap(page)

	for _, user := range []string{"alice", "alice", "bob"} {
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil)
		r.Header.Set("X-User", user)
		api.ServeHTTP(w, r)
		fmt.Println(user, w.Code)
	}

	// Output:
	// alice 200
	// alice 429
	// bob 200
}

// default_limits: PerRoute gives each route a bucket of its own.
func Example_defaultLimits() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	defaults := httpmw.New(node, httpmw.ClientIP()).Rule("default", "1/minute", httpmw.PerRoute())
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	mux := http.NewServeMux()
	mux.Handle("/a", defaults.Wrap(page))
	mux.Handle("/b", defaults.Wrap(page))

	for _, path := range []string{"/a", "/b", "/a"} {
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		fmt.Println(path, w.Code)
	}

	// Output:
	// /a 200
	// /b 200
	// /a 429
}

// A route's limit stands in place of the defaults if it's added to the first Limits, and beside the
// defaults (override_defaults=False) if it's added to them.
func Example_overrideDefaults() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	limits := httpmw.New(node, httpmw.ClientIP())
	defaults := limits.Rule("default", "2/minute", httpmw.PerRoute())
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	mux := http.NewServeMux()
	mux.Handle("/in-place", limits.Rule("in place", "3/minute").Wrap(page))
	mux.Handle("/beside", defaults.Rule("beside", "3/minute").Wrap(page))

	for _, path := range []string{"/in-place", "/in-place", "/in-place", "/beside", "/beside", "/beside"} {
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		fmt.Println(path, w.Code)
	}

	// Output:
	// /in-place 200
	// /in-place 200
	// /in-place 200
	// /beside 200
	// /beside 200
	// /beside 429
}

// application_limits: a limit around the mux counts all routes together. Like Flask-Limiter, it
// leaves out static files, and requests without a route.
func Example_applicationLimits() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	mux := http.NewServeMux()
	mux.Handle("/a", page)
	mux.Handle("/b", page)
	mux.Handle("GET /static/", page)
	app := httpmw.New(node, httpmw.ClientIP()).Rule("app", "2/minute", httpmw.Except(mux, "GET /static/", ""))
	handler := app.Wrap(mux)

	for _, path := range []string{"/a", "/static/a.css", "/favicon.ico", "/b", "/a"} {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		fmt.Println(path, w.Code)
	}

	// Output:
	// /a 200
	// /static/a.css 200
	// /favicon.ico 404
	// /b 200
	// /a 429
}

// @limiter.exempt: Except leaves routes out of the limit around a mux.
func Example_exempt() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	limits := httpmw.New(node, httpmw.ClientIP())
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	mux := http.NewServeMux()
	mux.Handle("GET /list", page)
	mux.Handle("GET /health", page)
	handler := limits.Rule("app", "1/minute", httpmw.Except(mux, "GET /health")).Wrap(mux)

	for _, path := range []string{"/list", "/list", "/health", "/health"} {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		fmt.Println(path, w.Code)
	}

	// Output:
	// /list 200
	// /list 429
	// /health 200
	// /health 200
}

// meta_limits: after two denials on any route of the group, a client is denied on all of them.
func Example_metaLimits() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	group := httpmw.New(node, httpmw.ClientIP()).SharedPenalty("abuse", "2/hour fixed")
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	mux := http.NewServeMux()
	mux.Handle("/slow", group.Rule("slow", "1/minute").Wrap(page))
	mux.Handle("/fast", group.Rule("fast", "100/minute").Wrap(page))

	for _, path := range []string{"/slow", "/slow", "/fast", "/slow", "/fast"} {
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		fmt.Println(path, w.Code)
	}

	// Output:
	// /slow 200
	// /slow 429
	// /fast 200
	// /slow 429
	// /fast 429
}

// shared_limit: all routes with the same limit share its bucket.
func Example_sharedLimit() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	database := httpmw.New(node, httpmw.ClientIP()).Rule("database", "2/minute")
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	mux := http.NewServeMux()
	mux.Handle("/search", database.Wrap(page))
	mux.Handle("/report", database.Wrap(page))

	for _, path := range []string{"/search", "/report", "/search"} {
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		fmt.Println(path, w.Code)
	}

	// Output:
	// /search 200
	// /report 200
	// /search 429
}

// limiter.limit("2/minute")(blueprint): a group of routes has a limit, which counts each route by
// itself. One route has another limit beside it, as with override_defaults=False.
func Example_blueprint() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	group := httpmw.New(node, httpmw.ClientIP()).Rule("group", "2/minute", httpmw.PerRoute())
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	mux := http.NewServeMux()
	mux.Handle("/list", group.Wrap(page))
	mux.Handle("/export", group.Rule("export", "1/minute").Wrap(page))

	for _, path := range []string{"/export", "/export", "/list", "/list", "/list"} {
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		fmt.Println(path, w.Code)
	}

	// Output:
	// /export 200
	// /export 429
	// /list 200
	// /list 200
	// /list 429
}

// per_method=True: each method has a bucket of its own.
func Example_perMethod() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	each := httpmw.New(node, httpmw.All(httpmw.Method(), httpmw.ClientIP())).Rule("each", "1/minute")
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	handler := each.Wrap(page)

	for _, method := range []string{"GET", "PUT", "GET"} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(method, "/", nil)
		handler.ServeHTTP(w, r)
		fmt.Println(method, w.Code)
	}

	// Output:
	// GET 200
	// PUT 200
	// GET 429
}

// methods=["PUT"]: the pattern of the mux names the method.
func Example_methods() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	writes := httpmw.New(node, httpmw.ClientIP()).Rule("writes", "1/minute")
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	mux := http.NewServeMux()
	mux.Handle("GET /item", page)
	mux.Handle("PUT /item", writes.Wrap(page))

	for _, method := range []string{"PUT", "PUT", "GET"} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(method, "/item", nil)
		mux.ServeHTTP(w, r)
		fmt.Println(method, w.Code)
	}

	// Output:
	// PUT 200
	// PUT 429
	// GET 200
}

// exempt_when, request_filter: SkipIf exempts requests.
func Example_exemptWhen() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	staff := func(r *http.Request) bool { return r.Header.Get("X-Role") == "staff" }
	api := httpmw.New(node, httpmw.ClientIP()).Rule("api", "1/minute", httpmw.SkipIf(staff))
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	handler := api.Wrap(page)

	for _, role := range []string{"guest", "guest", "staff"} {
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil)
		r.Header.Set("X-Role", role)
		handler.ServeHTTP(w, r)
		fmt.Println(role, w.Code)
	}

	// Output:
	// guest 200
	// guest 429
	// staff 200
}

// deduct_when: only failed logins count.
func Example_deductWhen() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	login := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Password") != "sesame" {
			http.Error(w, "wrong", http.StatusUnauthorized)
			return
		}
		fmt.Fprintln(w, "welcome")
	})
	limits := httpmw.New(node, httpmw.ClientIP())
	handler := limits.Rule("login", "2/minute", httpmw.OnlyStatus(http.StatusUnauthorized)).Wrap(login)

	for _, password := range []string{"sesame", "sesame", "sesame", "open", "please", "sesame"} {
		w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/login", nil)
		r.Header.Set("Password", password)
		handler.ServeHTTP(w, r)
		fmt.Println(password, w.Code)
	}

	// Output:
	// sesame 200
	// sesame 200
	// sesame 200
	// open 401
	// please 401
	// sesame 429
}

// cost: a request can take several tokens.
func Example_cost() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	limits := httpmw.New(node, httpmw.ClientIP())
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	handler := limits.Rule("render", "10/minute", httpmw.Cost(6)).Wrap(page)

	for _, path := range []string{"/render", "/render"} {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		fmt.Println(path, w.Code, w.Header().Get("RateLimit"))
	}

	// Output:
	// /render 200 "10 per 1 minute";r=4;t=6
	// /render 429 "10 per 1 minute";r=4;t=12
}

// A limit from a function: the user's plan chooses the rule. The rules can also come from a file,
// by package contrib/rules.
func Example_dynamicLimit() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	free, paid := bucket.MustRule("free", "1/minute"), bucket.MustRule("paid", "1000/minute")
	byPlan := func(r *http.Request) *bucket.Rule {
		if r.Header.Get("X-Plan") == "paid" {
			return paid
		}
		return free
	}
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	handler := httpmw.New(node, httpmw.ClientIP()).RuleBy(byPlan).Wrap(page)

	for _, plan := range []string{"free", "free", "paid"} {
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil)
		r.Header.Set("X-Plan", plan)
		handler.ServeHTTP(w, r)
		fmt.Println(plan, w.Code, w.Header().Get("RateLimit"))
	}

	// Output:
	// free 200 "1 per 1 minute";r=0;t=60
	// free 429 "1 per 1 minute";r=0;t=60
	// paid 200 "1000 per 1 minute";r=999;t=1
}

// Several limits are charged together, or none. They can count under different keys.
func Example_severalLimits() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	limits := httpmw.New(node, httpmw.ClientIP())
	login := limits.Rule("login", "5/second; 20/hour").Rule("login of a user", "user = 2/minute", httpmw.Header("X-User"))
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	handler := login.Wrap(page)

	for _, user := range []string{"alice", "alice", "alice", "bob"} {
		w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/login", nil)
		r.Header.Set("X-User", user)
		handler.ServeHTTP(w, r)
		fmt.Println(user, w.Code)
	}

	// Output:
	// alice 200
	// alice 200
	// alice 429
	// bob 200
}

// on_breach, errorhandler(429): one function writes the refusals of the whole service.
func Example_onBreach() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	refused := func(w http.ResponseWriter, _ *http.Request, why httpmw.Refusal) {
		fmt.Fprintf(w, "You have exceeded your rate-limit: %v\n", why.Decision.Limit)
	}
	limits := httpmw.New(node, httpmw.ClientIP(), httpmw.Responses{Refused: refused})
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	handler := limits.Rule("api", "0/minute").Wrap(page)

	for _, path := range []string{"/"} {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		fmt.Print(path, " ", w.Code, " ", w.Body)
	}

	// Output:
	// / 429 You have exceeded your rate-limit: 0 per 1 minute
}

// error_message: the text of refusals.
func Example_errorMessage() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	message := func(*http.Request, httpmw.Refusal) string { return "chill!" }
	limits := httpmw.New(node, httpmw.ClientIP(), httpmw.Responses{Message: message, ByAccept: true})
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	handler := limits.Rule("api", "0/minute").Wrap(page)

	for _, accept := range []string{"text/plain", "application/json"} {
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil)
		r.Header.Set("Accept", accept)
		handler.ServeHTTP(w, r)
		fmt.Print(accept, " ", w.Code, " ", w.Body)
	}

	// Output:
	// text/plain 429 chill!
	// application/json 429 {"type":"https://iana.org/assignments/http-problem-types#quota-exceeded","title":"Request cannot be satisfied as assigned quota has been exceeded","status":429,"detail":"chill!","violated-policies":["0 per 1 minute"]}
}

// headers_enabled: the headers of the IETF draft are always there, others by choice.
func Example_headers() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	limits := httpmw.New(node, httpmw.ClientIP(), httpmw.Responses{X: httpmw.XFields{Limit: "X-RateLimit-Limit", Remaining: "X-RateLimit-Remaining"}})
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	handler := limits.Rule("api", "10/minute").Wrap(page)
	w := httptest.NewRecorder()
	handler.ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
	for _, name := range []string{"RateLimit-Policy", "RateLimit", "X-RateLimit-Limit", "X-RateLimit-Remaining"} {
		fmt.Printf("%s: %s\n", name, w.Header().Get(name))
	}

	// Output:
	// RateLimit-Policy: "10 per 1 minute";q=10;w=60
	// RateLimit: "10 per 1 minute";r=9;t=6
	// X-RateLimit-Limit: 10
	// X-RateLimit-Remaining: 9
}

// current_limit: a handler can read the limit that is nearest to a denial.
func Example_currentLimit() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	limits := httpmw.New(node, httpmw.ClientIP())
	handler := limits.Rule("api", "10/minute").Wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		nearest := httpmw.FromContext(r.Context())
		fmt.Fprintf(w, "%s: %d left of %v\n", nearest.Rule, nearest.Decision.Remaining, nearest.Decision.Limit)
	}))

	for _, path := range []string{"/", "/"} {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		fmt.Print(path, " ", w.Code, " ", w.Body)
	}

	// Output:
	// / 200 api: 9 left of 10 per 1 minute
	// / 200 api: 8 left of 10 per 1 minute
}

// with limiter.limit("1/minute"): a handler wraps a part of its work.
func Example_contextManager() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	export := httpmw.New(node, httpmw.ClientIP()).Rule("export", "1/minute")
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rows := "the first page"
		if !r.URL.Query().Has("export") {
			fmt.Fprintln(w, rows)
			return
		}
		export.Wrap(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintln(w, rows, "and all others")
		})).ServeHTTP(w, r)
	})

	for _, path := range []string{"/?export", "/", "/?export"} {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		fmt.Println(path, w.Code)
	}

	// Output:
	// /?export 200
	// / 200
	// /?export 429
}

// strategy: a word in each limit names the algorithm. Without a word, the limit is a token bucket.
func Example_strategy() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	limits := httpmw.New(node, httpmw.ClientIP())
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	handler := limits.Rule("api", "5/second; 10/minute fixed; 100/hour sliding; 500/day log").Wrap(page)
	w := httptest.NewRecorder()
	handler.ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
	fmt.Println(w.Header().Get("RateLimit-Policy"))

	// Output:
	// "5 per 1 second";q=5;w=1, "10 per 1 minute fixed";q=10;w=60, "100 per 1 hour sliding";q=100;w=3600, "500 per 1 day log";q=500;w=86400
}

// swallow_errors, in_memory_fallback: the policy in a rule decides requests if other replicas are
// silent, or if the limiter fails.
func Example_swallowErrors() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	rule := bucket.MustRule("api", "100/minute; policy allow")
	handler := httpmw.New(node, httpmw.ClientIP()).With(rule).Wrap(http.NotFoundHandler())
	fmt.Println(rule.FailurePolicy(), handler != nil)

	// Output:
	// allow true
}

// enabled: a rule can be switched off, and only watched, at any time.
func Example_enabled() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	rule := bucket.MustRule("api", "0/minute")
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	handler := httpmw.New(node, httpmw.ClientIP()).With(rule).Wrap(page)
	for _, mode := range []bucket.Mode{bucket.Enforce, bucket.Shadow, bucket.Off} {
		o := cluster.Override{Rule: "api", AllKeys: true, Change: "mode " + mode.String(), Until: time.Now().Add(time.Hour), By: "alice"}
		if _, err := node.Override(context.Background(), o); err != nil {
			log.Fatal(err)
		}
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
		fmt.Println(mode, w.Code)
	}

	// Output:
	// enforce 429
	// shadow 200
	// off 200
}

// The log of the service has each denial at the level Debug, without the key.
func Example_logging() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	logger := slog.New(slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{
		Level: slog.LevelDebug,
		ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey {
				return slog.Attr{}
			}
			return a
		},
	}))
	limits := httpmw.New(node, httpmw.ClientIP(), httpmw.Log(logger))
	mux := http.NewServeMux()
	mux.Handle("GET /page", limits.Rule("page", "0/minute").Wrap(http.NotFoundHandler()))
	mux.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/page", nil))

	// Output:
	// level=DEBUG msg="httpmw: denied" rule=page limit="0 per 1 minute" method=GET route="GET /page"
}

// limiter.reset, flask limiter clear: Reset makes the buckets of a key full.
func Example_reset() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	rule := bucket.MustRule("api", "1/minute")
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	handler := httpmw.New(node, httpmw.Header("X-User")).With(rule).Wrap(page)
	for range 3 {
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil)
		r.Header.Set("X-User", "alice")
		handler.ServeHTTP(w, r)
		fmt.Println(w.Code)
		if w.Code == http.StatusTooManyRequests {
			if err := node.Reset(context.Background(), rule, "alice"); err != nil {
				log.Fatal(err)
			}
		}
	}

	// Output:
	// 200
	// 429
	// 200
}
