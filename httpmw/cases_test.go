package httpmw_test

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

// The tests in this file are about reports of users of other limiters. Each kind of report has these
// tests, some of them in other files:
//
//	a way around a limit         TestNoWayAroundALimit, TestPreflights
//	charges by the response      TestParallelRequestsByStatus
//	a hidden cost                TestUploads, TestUploadsOnTheWire
//	proxies without addresses    TestNetworkSharesALimit, TestTrustHops, TestSpellingsOfAClient
//	methods of a ResponseWriter  TestGinStream and TestFeatures in test/integration/web
//	clients that hang up         TestHungUpClientsLeaveTheQueue, TestHungUpClientsLeaveNoCharge
//	a limit inside of a limit    TestDeniedRequestsChargeNothing
//	penalties of a group         TestPenaltyOfAGroup
//	refusals without a decision  TestRefusedWithoutADecision
//	patterns without a route     TestMistakesAtConstruction
//	key functions that fail      TestMistakesAtARequest
//	a limit or a name twice      TestLimitIsChargedOnce, TestLimitTwiceIsLogged, TestMistakesAtConstruction
//	a cost that can never pass   TestTooExpensiveRequests
//	short units                  TestShortUnits
//	long times in a test         TestSearchesOfADay, TestLongSimulatedTimes; TestIdleStandaloneNodeHasNoTimer in cluster
//	spellings of a credential    TestSpellingsOfABearer, TestSpellingsOfAJWT

// A client can't avoid a limit by its choice of the method, of the path or of a header.
func TestNoWayAroundALimit(t *testing.T) {
	for name, request := range map[string]func(r *http.Request, i int){
		"OPTIONS": func(r *http.Request, _ int) { r.Method = "OPTIONS" },
		"preflight": func(r *http.Request, _ int) {
			r.Method = "OPTIONS"
			r.Header.Set("Origin", "https://x")
			r.Header.Set("Access-Control-Request-Method", "POST")
		},
		"HEAD":               func(r *http.Request, _ int) { r.Method = "HEAD" },
		"an invented method": func(r *http.Request, i int) { r.Method = fmt.Sprint("BREW", i) },
		"other paths":        func(r *http.Request, i int) { r.URL.Path = fmt.Sprint("/login/", i) },
		"an address":         func(r *http.Request, i int) { r.Header.Set("X-Forwarded-For", fmt.Sprint("10.0.0.", i)) },
		"X-Real-IP":          func(r *http.Request, i int) { r.Header.Set("X-Real-IP", fmt.Sprint("10.0.0.", i)) },
	} {
		h := httpmw.New(newNode(t), httpmw.ClientIP()).Limit("login", "1/minute").Wrap(silent())
		for i := range 5 {
			r, w := httptest.NewRequest("POST", "/login", nil), httptest.NewRecorder()
			request(r, i)
			if h.ServeHTTP(w, r); (w.Code == 200) != (i == 0) {
				t.Errorf("%s: request %d got %d", name, i, w.Code)
			}
		}
	}
}

// A CORS layer outside of the limit answers preflights itself. SkipPreflights exempts preflights, and
// no other OPTIONS.
func TestPreflights(t *testing.T) {
	limits := httpmw.New(newNode(t), everybody)
	cors := func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == "OPTIONS" && r.Header.Get("Access-Control-Request-Method") != "" {
				w.WriteHeader(http.StatusNoContent)
				return
			}
			next.ServeHTTP(w, r)
		})
	}
	preflight := []string{"Origin", "https://shop.example", "Access-Control-Request-Method", "PUT"}
	for name, x := range map[string]struct {
		h                  http.Handler
		preflight, options int // statuses after the limit is used up
	}{
		"a CORS layer outside": {cors(limits.Limit("outside", "1/hour").Wrap(silent())), 204, 429},
		"SkipPreflights":       {limits.Limit("skip", "1/hour", httpmw.SkipPreflights()).Wrap(silent()), 200, 429},
		"neither":              {limits.Limit("neither", "1/hour").Wrap(silent()), 429, 429},
	} {
		send(x.h, "PUT", "/")
		if w := send(x.h, "OPTIONS", "/", preflight...); w.Code != x.preflight {
			t.Errorf("%s: a preflight got %d", name, w.Code)
		}
		if w := send(x.h, "OPTIONS", "/"); w.Code != x.options {
			t.Errorf("%s: OPTIONS got %d", name, w.Code)
		}
	}
}

// 30 requests run at once, under a limit of 10 that counts only some statuses. If all succeed, none is
// denied, except under CostAfter.
func TestParallelRequestsByStatus(t *testing.T) {
	for name, x := range map[string]struct {
		answer      int
		opts        []httpmw.Option
		served      int64
		left        int64 // afterwards
		servedLater bool
	}{
		"look first, all succeed":        {200, []httpmw.Option{httpmw.OnlyStatus(404), httpmw.LookFirst()}, 30, 10, true},
		"look first, all fail":           {404, []httpmw.Option{httpmw.OnlyStatus(404), httpmw.LookFirst()}, 30, 0, false},
		"look first, a cost of 0":        {200, []httpmw.Option{httpmw.CostAfter(func(int, http.Header) int64 { return 0 }), httpmw.LookFirst()}, 30, 10, true},
		"charge in advance, all succeed": {200, []httpmw.Option{httpmw.OnlyStatus(404)}, 30, 10, true},
		"CostAfter has no queue":         {200, []httpmw.Option{httpmw.CostAfter(func(int, http.Header) int64 { return 0 })}, 10, 10, true},
		"charge in advance, all fail":    {404, []httpmw.Option{httpmw.OnlyStatus(404)}, 10, 0, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			node, rule := newNode(t), bucket.MustRule("rule", "10/minute fixed")
			var served atomic.Int64
			h := httpmw.New(node, everybody).Rule(rule, x.opts...).Wrap(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				served.Add(1)
				time.Sleep(20 * time.Millisecond)
				w.WriteHeader(x.answer)
			}))
			var all sync.WaitGroup
			for range 30 {
				all.Go(func() { send(h, "GET", "/") })
			}
			all.Wait()
			if left := remaining(t, node, rule, "everybody"); served.Load() != x.served || left != x.left {
				t.Errorf("%s: %d were served, %d tokens are left", name, served.Load(), left)
			}
			if w := send(h, "GET", "/"); (w.Code != 429) != x.servedLater {
				t.Errorf("%s: a later request got %d", name, w.Code)
			}
		})
	}
}

// The size of an upload counts, and an upload without a size is refused.
func TestUploads(t *testing.T) {
	h := httpmw.New(newNode(t), everybody).Limit("upload", "100/minute", httpmw.CostBy(httpmw.ContentLength(1024))).Wrap(silent())
	for i, x := range []struct {
		length int64
		status int
	}{{-1, 411}, {10 << 20, 400}, {0, 200}, {60 << 10, 200}, {60 << 10, 429}, {1, 200}, {39 << 10, 200}, {1, 429}} {
		r, w := httptest.NewRequest("PUT", "/", strings.NewReader("x")), httptest.NewRecorder()
		r.ContentLength = x.length
		if h.ServeHTTP(w, r); w.Code != x.status {
			t.Errorf("upload %d of %d bytes: got %d %s", i, x.length, w.Code, w.Body)
		}
	}
}

// A handler never reads more bytes than the request was charged for.
func TestUploadsOnTheWire(t *testing.T) {
	const chunked = "Transfer-Encoding: chunked\r\n\r\n"
	body := strings.Repeat("x", 10<<20)
	chunks := fmt.Sprintf("%x\r\n%s\r\n0\r\n\r\n", len(body), body)
	for name, x := range map[string]struct {
		method, rest string
		status       int
		read         int64
	}{
		"chunks":              {"PUT", chunked + chunks, 411, 0},
		"chunks with GET":     {"GET", chunked + chunks, 411, 0},
		"chunks and a length": {"PUT", "Content-Length: 1\r\n" + chunked + chunks, 411, 0},
		"a false length":      {"PUT", "Content-Length: 1\r\n\r\n" + body, 200, 1},
		"the largest length":  {"PUT", "Content-Length: 9223372036854775807\r\n\r\n" + body, 400, 0},
	} {
		r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(x.method + " / HTTP/1.1\r\nHost: shop\r\n" + x.rest)))
		if err != nil {
			t.Fatal(err)
		}
		var read int64
		upload := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { read, _ = io.Copy(io.Discard, r.Body) })
		w := httptest.NewRecorder()
		httpmw.New(newNode(t), everybody).Limit("upload", "100/minute", httpmw.CostBy(httpmw.ContentLength(1024))).Wrap(upload).ServeHTTP(w, r)
		if w.Code != x.status || read != x.read {
			t.Errorf("%s: got %d after %d bytes", name, w.Code, read)
		}
	}
}

// Clients that hang up leave the queue of a leaky bucket.
func TestHungUpClientsLeaveTheQueue(t *testing.T) {
	for name, hangUp := range map[string]func(ctx context.Context) (context.Context, context.CancelFunc){
		"a cancellation": func(ctx context.Context) (context.Context, context.CancelFunc) {
			ctx, cancel := context.WithCancel(ctx)
			time.AfterFunc(100*time.Millisecond, cancel)
			return ctx, cancel
		},
		"a deadline that is too early": func(ctx context.Context) (context.Context, context.CancelFunc) {
			return context.WithTimeout(ctx, 100*time.Millisecond)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := httpmw.New(newNode(t), everybody).Limit("queue", "1/second leaky burst 5").Wrap(silent())
			send(h, "GET", "/")
			var all sync.WaitGroup
			for range 4 {
				all.Go(func() {
					ctx, cancel := hangUp(t.Context())
					defer cancel()
					h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "GET", "/", nil))
				})
			}
			all.Wait()
			for i := range 2 {
				if w := send(h, "GET", "/"); w.Code != 200 {
					t.Errorf("%s: new client %d got %d", name, i, w.Code)
				}
			}
		})
	}
}

// A client that hangs up in a queue is not charged under the other limits of its request.
func TestHungUpClientsLeaveNoCharge(t *testing.T) {
	const queue = "1/second leaky burst 5"
	for _, other := range []string{"2/day", "2/day fixed", "1 concurrent"} {
		for _, nested := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				limits := httpmw.New(newNode(t), everybody)
				group := limits.Limit("group", other)
				h := group.Limit("queue", queue).Wrap(silent())
				if nested {
					h = group.Wrap(limits.Limit("queue", queue).Wrap(silent()))
				}
				send(h, "GET", "/")
				ctx, hangUp := context.WithCancel(t.Context())
				time.AfterFunc(100*time.Millisecond, hangUp)
				h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "GET", "/", nil))
				if w := send(h, "GET", "/"); w.Code != 200 {
					t.Errorf("%s, nested %t: the next client got %d", other, nested, w.Code)
				}
			})
		}
	}
}

// The error for a short unit has a spelling that works.
func TestShortUnits(t *testing.T) {
	for text, want := range map[string]string{
		"10/s": "10/second", "10/m": "10/minute", "10/min": "10/minute", "10/h": "10/hour",
		"10/sec": "10/second", "10/hr": "10/hour", "10/d": "10/day", "10/mins": "10/minute",
	} {
		if _, err := bucket.ParseRule("rule", text); err == nil || !strings.Contains(err.Error(), "write "+want) {
			t.Errorf("%s: got %v", text, err)
		}
	}
}

// A test can wait for years, with any algorithm. A node with a ticker would need hours for this test.
func TestLongSimulatedTimes(t *testing.T) {
	for _, text := range []string{"1/day", "1/day fixed", "1/day sliding", "1/day log"} {
		synctest.Test(t, func(t *testing.T) {
			h := httpmw.New(newNode(t), everybody).Limit("rule", text).Wrap(silent())
			for _, days := range []time.Duration{0, 7, 30, 3650} {
				time.Sleep(days * 24 * time.Hour)
				wantStatuses(t, h, []string{"/"}, 200, 429)
			}
		})
	}
}

// An own function for refusals can read the limit in every case.
func TestRefusedWithoutADecision(t *testing.T) {
	var got httpmw.Refusal
	answers := httpmw.Answers{Refused: func(w http.ResponseWriter, _ *http.Request, why httpmw.Refusal) {
		got = why
		after, _ := why.RetryAfter()
		fmt.Fprintf(w, "%s %v %v %v %v", why.Rule, why.Decision.Limit, after, why.Penalized(), why.Err)
	}}
	for name, x := range map[string]struct {
		limiter httpmw.Limiter
		key     httpmw.Key
		opts    []httpmw.Option
		status  int
		rule    string
	}{
		"a denial":       {newNode(t), everybody, nil, 429, "rule"},
		"no key":         {newNode(t), userKey, nil, 400, ""},
		"no cost":        {newNode(t), everybody, []httpmw.Option{httpmw.CostBy(func(*http.Request) (int64, error) { return -1, nil })}, 400, ""},
		"no length":      {newNode(t), everybody, []httpmw.Option{httpmw.CostBy(func(*http.Request) (int64, error) { return 0, httpmw.ErrNoLength })}, 411, ""},
		"a silent owner": {downNode{newNode(t)}, everybody, nil, 503, ""},
	} {
		w := send(httpmw.New(x.limiter, x.key, answers).Limit("rule", "0/minute", x.opts...).Wrap(unserved(t)), "GET", "/")
		if w.Code != x.status || got.Status != x.status || got.Rule != x.rule || (got.Err == nil) != (x.rule != "") {
			t.Errorf("%s: got %d, %+v", name, w.Code, got)
		}
	}
}

// Mistakes in the construction are reported at once, with a remedy.
func TestMistakesAtConstruction(t *testing.T) {
	mux := http.NewServeMux()
	for _, pattern := range []string{"GET /health", "/items/{id}", "/static/", "/exact/{$}", "/exact/", "api.example/v1/{rest...}", "POST /a", "GET /a"} {
		mux.Handle(pattern, silent())
	}
	node := newNode(t)
	limits := httpmw.New(node, everybody)
	limits.Limit("known", "5/hour")
	after := func(int, http.Header) int64 { return 1 }
	for _, x := range []struct {
		build func()
		want  []string
	}{
		{func() { limits.Limit("app", "1/hour", httpmw.Except(mux, "/health")) }, []string{`no route has the pattern "/health"`, `"GET /health"`}},
		{func() { limits.Limit("app", "1/hour", httpmw.Except(mux, "/items/", "GET /static/")) }, []string{`"/items/"`, `"GET /static/"`, `"/static/"`}},
		{func() { limits.Limit("app", "1/hour", httpmw.Except(mux, "/nowhere")) }, []string{`"/nowhere"`, "register the routes first"}},
		{func() { limits.Limit("app", "1/hour", httpmw.Except(nil, "/")) }, []string{"no mux"}},
		{func() { limits.Limit("known", "6/hour") }, []string{"known: 5 per 1 hour", "known: 6 per 1 hour", "choose another name"}},
		{func() { limits.Limit("known", "5/hour; policy deny") }, []string{"choose another name"}},
		{func() { limits.Limit("known", "5/hour fixed") }, []string{"choose another name"}},
		{func() { limits.Penalty("known", "2/hour") }, []string{"choose another name"}},
		{func() { limits.Limit("text", "10/m") }, []string{"write 10/minute"}},
		{func() { limits.Limit("", "10/minute") }, []string{"name is empty"}},
		{func() { limits.Rule(nil) }, []string{"no rule"}},
		{func() { limits.Rule(new(bucket.Rule)) }, []string{"empty rule"}},
		{func() { limits.RuleBy(nil) }, []string{"no function"}},
		{func() { limits.Wrap(nil) }, []string{"handler is nil"}},
		{func() { limits.Limit("cost", "10/minute", httpmw.Cost(11)) }, []string{"Cost is 11", "more than 10 tokens"}},
		{func() { limits.Limit("cost", "10/minute", httpmw.Cost(-1), nil) }, []string{"Cost is -1", "an option is nil"}},
		{func() { limits.Limit("slots", "2 concurrent", httpmw.Cost(2)) }, []string{"costs one slot"}},
		{func() { limits.Limit("log", "5/minute log", httpmw.CostAfter(after)) }, []string{"a log has no debt", "sliding"}},
		{func() { limits.Limit("log", "5/minute log", httpmw.OnlyStatus(404), httpmw.LookFirst()) }, []string{"a log has no debt"}},
		{func() { limits.Limit("look", "5/minute", httpmw.LookFirst()) }, []string{"add CostAfter or OnlyStatus"}},
		{func() { limits.Limit("both", "5/minute", httpmw.OnlyStatus(404), httpmw.CostAfter(after)) }, []string{"leave one out"}},
		{func() { limits.Penalty("slots", "2 concurrent") }, []string{"limits running requests"}},
		{func() { limits.Penalty("cost", "2/hour", httpmw.Cost(2)) }, []string{"leave the cost out"}},
		{func() { httpmw.New(nil, nil) }, []string{"no limiter", "no key function"}},
		{func() { httpmw.New(node, everybody, httpmw.Answers{Draft: 9}) }, []string{"Answers.Draft is 9"}},
		{func() {
			httpmw.New(node, everybody, httpmw.Answers{ByAccept: true, Refused: func(http.ResponseWriter, *http.Request, httpmw.Refusal) {}})
		}, []string{"Answers.Refused would never use Message or ByAccept"}},
		{func() { httpmw.TrustHops(0) }, []string{"at least 1"}},
		{func() { httpmw.ClientIP(prefixes("0.0.0.0/0")...) }, []string{"trusts every client"}},
	} {
		message := func() (message string) {
			defer func() { message = fmt.Sprint(recover()) }()
			x.build()
			return ""
		}()
		for _, want := range append(x.want, "httpmw: ") {
			if !strings.Contains(message, want) {
				t.Errorf("no %q in: %s", want, message)
			}
		}
	}
	limits.Limit("known", "5/hour") // the same limits are no mistake
	limits.Limit("all", "1/hour", httpmw.Except(mux, "", "GET /health", "/items/{id}", "/static/", "/exact/{$}", "/exact/", "api.example/v1/{rest...}", "POST /a", "GET /a"))
	limits.Limit("log", "5/minute log", httpmw.OnlyStatus(404))
}

// Mistakes that show only at a request are logged once, with the reason.
func TestMistakesAtARequest(t *testing.T) {
	type user struct{ name string }
	type userKey struct{}
	for name, x := range map[string]struct {
		key  httpmw.Key
		want string
	}{
		"a value of a struct":     {httpmw.ContextValue(userKey{}), "use a string, an integer or a fmt.Stringer"},
		"a route outside the mux": {httpmw.Route(), "limit the handler inside the mux"},
		"a wildcard that is not":  {httpmw.PathValue("id"), "name a wildcard of its pattern"},
		"an empty key":            {says("", nil), "no key: empty"},
		"a part of a key":         {httpmw.All(everybody, httpmw.Cookie("session")), "cookie session missing"},
		"a header that is not":    {httpmw.Header("X-User"), "header X-User missing"},
	} {
		var log bytes.Buffer
		h := httpmw.New(newNode(t), x.key, httpmw.Log(slog.New(slog.NewTextHandler(&log, nil)))).Limit("rule", "1/hour").Wrap(unserved(t))
		for range 3 {
			r := httptest.NewRequest("GET", "/secret", nil)
			h.ServeHTTP(httptest.NewRecorder(), r.WithContext(context.WithValue(r.Context(), userKey{}, user{"alice"})))
		}
		if text := log.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, x.want) || !strings.Contains(text, "rule=rule") || strings.Contains(text, "alice") {
			t.Errorf("%s: got %s", name, text)
		}
	}
}

// A request that can never pass isn't told to come back.
func TestTooExpensiveRequests(t *testing.T) {
	for text, x := range map[string]struct {
		cost   string
		status int
		detail string
	}{
		"10/minute":            {"11", 400, "which is 10"},
		"10/minute burst 20":   {"21", 400, "which is 20"},
		"100/hour; 5/second":   {"6", 400, "which is 5"},
		"10/minute fixed":      {"11", 400, "which is 10"},
		"0/minute":             {"1", 429, "0 per 1 minute"},
		"10/minute burst 20; ": {"20", 200, ""},
	} {
		h := httpmw.New(newNode(t), everybody, httpmw.CostBy(byHeader)).Limit("rule", strings.TrimSuffix(text, "; ")).Wrap(silent())
		w := send(h, "GET", "/", "X-Cost", x.cost)
		if w.Code != x.status || w.Header().Get("Retry-After") != "" || !strings.Contains(w.Body.String(), x.detail) {
			t.Errorf("%s: a cost of %s got %d %v %s", text, x.cost, w.Code, w.Header(), w.Body)
		}
	}
}

// A token has one bucket in all its spellings.
func TestSpellingsOfABearer(t *testing.T) {
	const header, payload = "eyJhbGciOiJIUzI1NiJ9", "eyJzdWIiOiJhbGljZSJ9"
	key := httpmw.Bearer()
	keys := map[string]bool{}
	for _, authorization := range []string{
		"Bearer " + header + "." + payload + ".c2lnbmF0dXJlA", "Bearer " + header + "." + payload + ".c2lnbmF0dXJlB", // unused bits
		"Bearer " + header + "." + payload + ".c2lnbmF0dXJlA==", "bearer  " + header + "." + payload + ".c2lnbmF0dXJlA", " BEARER " + header + "." + payload + ".x ",
	} {
		got, err := key.Key(&http.Request{Header: http.Header{"Authorization": {authorization}}})
		if keys[got] = true; err != nil || got == "" {
			t.Errorf("%s: got %q, %v", authorization, got, err)
		}
	}
	if len(keys) != 1 {
		t.Errorf("one token has %d keys", len(keys))
	}
	other, _ := key.Key(&http.Request{Header: http.Header{"Authorization": {"Bearer " + header + ".eyJzdWIiOiJib2IifQ.x"}}})
	if keys[other] {
		t.Error("another subject has the same key")
	}
}

// A denial is small and cheap, whatever the client sends.
func TestDenialsAreSmall(t *testing.T) {
	long := strings.Repeat(`<"%`, 10_000)
	var types strings.Builder
	for i := range 50_000 {
		fmt.Fprintf(&types, "text/%d;q=0.1,", i)
	}
	h := httpmw.New(newNode(t), userKey, httpmw.Answers{ByAccept: true, X: httpmw.XRateLimit()}).Limit("rule", "0/minute").Wrap(unserved(t))
	for name, r := range map[string]*http.Request{
		"a path":      {Method: "GET", URL: &url.URL{Path: "/" + long}, Header: http.Header{"X-User": {"a"}}},
		"a query":     {Method: "GET", URL: &url.URL{Path: "/", RawQuery: long}, Header: http.Header{"X-User": {"a"}}},
		"a key":       {Method: "GET", URL: &url.URL{Path: "/"}, Header: http.Header{"X-User": {long}}},
		"no key":      {Method: "GET", URL: &url.URL{Path: "/"}, Header: http.Header{"X-Other": {long}}},
		"many types":  {Method: "GET", URL: &url.URL{Path: "/"}, Header: http.Header{"X-User": {"a"}, "Accept": {types.String() + "text/plain"}}},
		"a long type": {Method: "GET", URL: &url.URL{Path: "/"}, Header: http.Header{"X-User": {"a"}, "Accept": {long}}},
	} {
		w := httptest.NewRecorder()
		// About 40 are normal, and some more under the race detector. One for each part of the input would be thousands.
		if n := testing.AllocsPerRun(5, func() { h.ServeHTTP(httptest.NewRecorder(), r) }); n > 200 {
			t.Errorf("%s: %v allocations", name, n)
		}
		h.ServeHTTP(w, r)
		var size bytes.Buffer
		_ = w.Result().Write(&size)
		if size.Len() > 1000 {
			t.Errorf("%s: %d bytes", name, size.Len())
		}
	}
}

// Behind a reverse proxy with limits of its own, each field appears once, and shows both limits or the
// limit that is nearer to a denial.
func TestFieldsBehindAReverseProxy(t *testing.T) {
	answers := httpmw.Answers{X: httpmw.XRateLimit(), Expose: true}
	for name, x := range map[string]struct {
		inner, outer string // limits
		early        bool   // the service sends early hints first
		limit, left  string
	}{
		"the service is nearer":  {"2/hour", "9/hour", false, `"2 per 1 hour";r=1;t=1800, "9 per 1 hour";r=8;t=400`, "1"},
		"the proxy is nearer":    {"9/hour", "2/hour", false, `"2 per 1 hour";r=1;t=1800, "9 per 1 hour";r=8;t=400`, "1"},
		"equal names":            {"5/hour", "5/hour", false, `"5 per 1 hour";r=4;t=720`, "4"},
		"early hints":            {"2/hour", "9/hour", true, `"2 per 1 hour";r=1;t=1800, "9 per 1 hour";r=8;t=400`, "1"},
		"the service has denied": {"0/hour", "9/hour", false, `"0 per 1 hour";r=0, "9 per 1 hour";r=8;t=400`, "0"},
	} {
		service := httptest.NewServer(httpmw.New(newNode(t), everybody, answers).Limit("service", x.inner).Wrap(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if x.early {
				w.WriteHeader(http.StatusEarlyHints)
			}
			fmt.Fprint(w, "served")
		})))
		target, err := url.Parse(service.URL)
		if err != nil {
			t.Fatal(err)
		}
		proxy := httptest.NewServer(httpmw.New(newNode(t), everybody, answers).Limit("proxy", x.outer).Wrap(http.StripPrefix("/api", httputil.NewSingleHostReverseProxy(target))))
		response, err := proxy.Client().Get(proxy.URL + "/api/x")
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		for field, values := range response.Header {
			if len(values) != 1 {
				t.Errorf("%s: %s appears %d times: %q", name, field, len(values), values)
			}
		}
		if got := response.Header; got.Get("RateLimit") != x.limit || got.Get("X-RateLimit-Remaining") != x.left {
			t.Errorf("%s: got %v", name, got)
		}
		proxy.Close()
		service.Close()
	}
}

// A limit that stands twice is logged once, because the options of the second have no effect.
func TestLimitTwiceIsLogged(t *testing.T) {
	var log bytes.Buffer
	limits := httpmw.New(newNode(t), everybody, httpmw.Log(slog.New(slog.NewTextHandler(&log, nil))))
	h := limits.Limit("api", "2/hour").Wrap(limits.Limit("api", "2/hour", httpmw.Cost(2)).Wrap(silent()))
	wantStatuses(t, h, []string{"/"}, 200, 200, 429)
	if text := log.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "twice") {
		t.Errorf("got %q", text)
	}
}

// A handler of echo returns its error, and echo writes the status after the middleware. Failed logins
// would be free without notice.
func TestUnseenStatusIsLogged(t *testing.T) {
	var log bytes.Buffer
	limits := httpmw.New(newNode(t), everybody, httpmw.Log(slog.New(slog.NewTextHandler(&log, nil))))
	empty := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	send(limits.Limit("all", "5/hour").Wrap(empty), "GET", "/")
	send(limits.Limit("seen", "5/hour", httpmw.OnlyStatus(401)).Wrap(silent()), "GET", "/")
	wantStatuses(t, limits.Limit("login", "5/hour", httpmw.OnlyStatus(401)).Wrap(empty), []string{"/"}, 200, 200)
	if text := log.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "rule=login") {
		t.Errorf("got %q", text)
	}
}

// A JWT has one bucket in every place of a request.
func TestSpellingsOfAJWT(t *testing.T) {
	for header, x := range map[string]struct {
		key         httpmw.Key
		usual, same string
	}{
		"Authorization": {httpmw.Hashed(httpmw.Header("authorization")), "Bearer eyJh.alice.QQ", "bEARER  eyJh.alice.QR"},
		"X-Session":     {httpmw.Hashed(httpmw.Header("X-Session")), "eyJh.alice.QQ", "eyJh.alice.QQ=="},
		"Cookie":        {httpmw.Cookie("session"), "session=eyJh.alice.QQ", "session=eyJh.alice.QR"},
	} {
		h := httpmw.New(newNode(t), x.key).Limit("rule", "1/hour").Wrap(silent())
		send(h, "GET", "/", header, x.usual)
		same, other := send(h, "GET", "/", header, x.same), send(h, "GET", "/", header, strings.Replace(x.usual, "alice", "bob", 1))
		if same.Code != 429 || other.Code != 200 {
			t.Errorf("%s: another spelling got %d, another user %d", header, same.Code, other.Code)
		}
	}
}

// A reverse proxy adds the lines of its service to those that a handler has set. A limit around both keeps
// one line, with the nearest limit.
func TestFieldsOfAHandlerAndItsService(t *testing.T) {
	for _, draft := range []httpmw.Draft{httpmw.Draft11, httpmw.Draft6} {
		for _, counts := range [][2]int64{{2, 5}, {5, 2}, {99, 2}, {2, 2}} {
			answers := httpmw.Answers{Draft: draft, X: httpmw.XRateLimit()}
			limits := httpmw.New(newNode(t), everybody, answers)
			own := newRule(t, bucket.Limit{Count: counts[0], Per: time.Hour})
			proxy := proxyTo(t, limits.Limit("service", fmt.Sprint(counts[1], "/hour")).Wrap(silent()))
			got := send(limits.Limit("app", "9/hour").Wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				answers.SetHeaders(w.Header(), own, bucket.Decision{Allowed: true, Limit: own.Limits()[0], Remaining: counts[0] - 1})
				proxy.ServeHTTP(w, r)
			})), "GET", "/").Header()
			wantFieldsOnce(t, got)
			showsNearest := got.Get("RateLimit-Limit") == "2" || strings.Count(got.Get("RateLimit"), `"2 per 1 hour";r=1`) == 1
			if !showsNearest || got.Get("X-RateLimit-Limit") != "2" {
				t.Errorf("%v: got %v", counts, got)
			}
		}
	}
}

// A reverse proxy takes over the connection of a WebSocket first, and then adds the fields of its service.
func TestFieldsOfAnUpgrade(t *testing.T) {
	upgrade := http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}
	limits := httpmw.New(newNode(t), everybody, httpmw.Answers{X: httpmw.XRateLimit()})
	service := limits.Limit("service", "2/hour").Wrap(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		maps.Copy(w.Header(), upgrade)
		w.WriteHeader(http.StatusSwitchingProtocols)
	}))
	proxy := httptest.NewServer(limits.Limit("proxy", "9/hour").Wrap(proxyTo(t, service)))
	defer proxy.Close()
	response, err := proxy.Client().Do(&http.Request{URL: &url.URL{Scheme: "http", Host: proxy.Listener.Addr().String()}, Header: upgrade})
	if err != nil || response.StatusCode != http.StatusSwitchingProtocols {
		t.Fatal(response, err)
	}
	response.Body.Close()
	wantFieldsOnce(t, response.Header)
}

func proxyTo(t *testing.T, service http.Handler) http.Handler {
	server := httptest.NewServer(service)
	t.Cleanup(server.Close)
	return httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: server.Listener.Addr().String()})
}

func wantFieldsOnce(t *testing.T, h http.Header) {
	t.Helper()
	for field, values := range h {
		if len(values) != 1 {
			t.Errorf("%s has the values %q", field, values)
		}
	}
}

// A key function may read the body, for example the name in a login form. The handler still gets the form.
func TestKeyFromTheBody(t *testing.T) {
	greet := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.PostFormValue("user")) })
	for name, key := range map[string]httpmw.KeyFunc{
		"the form": func(r *http.Request) (string, error) { return r.FormValue("user"), nil },
		"exempt":   func(r *http.Request) (string, error) { return r.FormValue("user"), httpmw.ErrExempt },
		"a copy": func(r *http.Request) (string, error) {
			body, err := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			return string(body), err
		},
	} {
		r, w := httptest.NewRequest("POST", "/", strings.NewReader("user=alice")), httptest.NewRecorder()
		r.Body = struct {
			io.ReadCloser
			_ []byte // == panics for this type
		}{ReadCloser: r.Body}
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		httpmw.New(newNode(t), key).Limit("login", "1/hour").Wrap(greet).ServeHTTP(w, r)
		if w.Body.String() != "alice" {
			t.Errorf("%s: got %q", name, w.Body)
		}
	}
}

// Several goroutines may send one request through limits, because a limit only reads the request.
func TestSharedRequest(t *testing.T) {
	h := httpmw.New(newNode(t), everybody).Limit("part", "2/hour").Wrap(silent())
	r := httptest.NewRequest("POST", "/", strings.NewReader("body"))
	var served atomic.Int64
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			w := httptest.NewRecorder()
			if h.ServeHTTP(w, r); w.Code == http.StatusOK {
				served.Add(1)
			}
		})
	}
	if all.Wait(); served.Load() != 2 {
		t.Errorf("%d were served", served.Load())
	}
}
