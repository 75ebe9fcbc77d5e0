package httpmw_test

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// Each option about the cost has its effect, and the fields show the final state.
func TestCosts(t *testing.T) {
	for name, x := range map[string]struct {
		opts     []httpmw.Option
		password string
		left     int64
	}{
		"1 by default":        {nil, "right", 9},
		"fixed":               {[]httpmw.Option{httpmw.Cost(7)}, "right", 3},
		"nothing":             {[]httpmw.Option{httpmw.Cost(0)}, "right", 10},
		"by the status":       {[]httpmw.Option{httpmw.CostAfter(func(status int, _ http.Header) int64 { return int64(status / 100) })}, "wrong", 6},
		"only failures, one":  {[]httpmw.Option{httpmw.OnlyStatus(401)}, "wrong", 9},
		"only failures, none": {[]httpmw.Option{httpmw.OnlyStatus(401)}, "right", 10},
	} {
		w := send(newLimit(newNode(t), bucket.MustRule("rule", "10/day"), everybody, x.opts...)(login), "GET", "/", "Password", x.password)
		if !strings.HasPrefix(w.Header().Get("RateLimit"), fmt.Sprintf(`"10 per 1 day";r=%d;t=`, x.left)) {
			t.Errorf("%s: GET / = %d %v, want RateLimit with r=%d", name, w.Code, w.Header(), x.left)
		}
	}
}

func TestCostBy(t *testing.T) {
	rule := bucket.MustRule("rule", "10/hour")
	node := newNode(t)
	h := newLimit(node, rule, everybody, httpmw.CostBy(byHeader), logTo(t.Output()))(silent())
	for i, x := range []struct {
		cost   string
		status int
		left   int64
	}{{"4", 200, 6}, {"exempt", 200, 6}, {"7", 429, 6}, {"-1", 400, 6}, {"many", 400, 6}, {"11", 400, 6}, {"6", 200, 0}, {"0", 200, 0}, {"1", 429, 0}} {
		w := send(h, "GET", "/", "X-Cost", x.cost)
		if left := remaining(t, node, rule, "everybody"); w.Code != x.status || left != x.left {
			t.Errorf("request %d with cost %q: got %d, and %d tokens are left; want %d and %d", i, x.cost, w.Code, left, x.status, x.left)
		}
		if unlimited := x.cost == "exempt" || x.cost == "-1" || x.cost == "many"; unlimited == (w.Header().Get("RateLimit") != "") {
			t.Errorf("request %d: header = %v, want RateLimit in it: %t", i, w.Header(), !unlimited)
		}
		if unknown := x.cost == "-1" || x.cost == "many"; unknown && !strings.Contains(w.Body.String(), "the cost of the request can't be determined") {
			t.Errorf("request %d: body = %s, want it to report an unknown cost", i, w.Body)
		}
		if never := x.cost == "11"; never && w.Header().Get("Retry-After") != "" {
			t.Errorf("Retry-After for a request that can never pass: %v", w.Header())
		}
	}
}

// Each request has the rule of its plan, and is refused without one.
func TestRuleBy(t *testing.T) {
	plans := map[string]*bucket.Rule{"free": bucket.MustRule("free", "1/minute"), "one": bucket.MustRule("one", "1 concurrent")}
	h := httpmw.New(newNode(t), everybody, logTo(t.Output())).RuleBy(func(r *http.Request) *bucket.Rule { return plans[r.Header.Get("Plan")] }).Wrap(silent())
	for plan, want := range map[string]string{"free": `"1 per 1 minute";q=1;w=60`, "one": `"1 concurrent";q=1;qu="concurrent-requests"`} {
		if w := send(h, "GET", "/", "Plan", plan); w.Code != 200 || w.Header().Get("RateLimit-Policy") != want {
			t.Errorf("plan %s: GET / = %d %v, want 200 with the policy %q", plan, w.Code, w.Header(), want)
		}
	}
	if w := send(h, "GET", "/", "Plan", "unknown"); w.Code != 400 || !strings.Contains(w.Body.String(), "no rate limit is defined") {
		t.Errorf("an unknown plan: GET / = %d %s, want 400 with the cause", w.Code, w.Body)
	}
}

func TestExemptions(t *testing.T) {
	rule := bucket.MustRule("rule", "0/minute")
	health := func(r *http.Request) bool { return r.URL.Path == "/health" }
	staff := func(r *http.Request) bool { return r.Header.Get("X-Staff") != "" }
	key := httpmw.KeyFunc(func(r *http.Request) (string, error) {
		if r.Header.Get("X-Key") == "exempt" {
			return "", fmt.Errorf("so: %w", httpmw.ErrExempt)
		}
		return "key", nil
	})
	h := newLimit(newNode(t), rule, key, httpmw.SkipIf(health), httpmw.SkipIf(staff))(silent())
	for i, x := range []struct {
		method, target string
		headers        []string
		status         int
	}{
		{"GET", "/", nil, 429},
		{"GET", "/health", nil, 200},
		{"GET", "/", []string{"X-Staff", "yes"}, 200},
		{"GET", "/", []string{"X-Key", "exempt"}, 200},
		{"HEAD", "/", nil, 429},
	} {
		w := send(h, x.method, x.target, x.headers...)
		if w.Code != x.status || (w.Header().Get("RateLimit") == "") != (x.status == 200) {
			t.Errorf("request %d: got %d %v, want %d, with RateLimit unless that is 200", i, w.Code, w.Header(), x.status)
		}
	}
}

func TestExcept(t *testing.T) {
	mux := http.NewServeMux()
	for _, pattern := range []string{"GET /items/{id}", "/static/", "POST /login"} {
		mux.Handle(pattern, silent())
	}
	rule := bucket.MustRule("rule", "0/minute")
	for name, x := range map[string]struct {
		patterns []string
		limited  []string
	}{
		"none":               {nil, []string{"/items/1", "/static/a.css", "/login", "/nothing"}},
		"files":              {[]string{"/static/"}, []string{"/items/1", "/login", "/nothing"}},
		"a route":            {[]string{"GET /items/{id}"}, []string{"/static/a.css", "/login", "/nothing"}},
		"no route":           {[]string{""}, []string{"/items/1", "/static/a.css"}}, // GET /login is a 405
		"files and no route": {[]string{"", "/static/"}, []string{"/items/1"}},
	} {
		h := newLimit(newNode(t), rule, everybody, httpmw.Except(mux, x.patterns...))(mux)
		limited := strings.Join(x.limited, " ")
		for _, target := range []string{"/items/1", "/static/a.css", "/login", "/nothing"} {
			if w := send(h, "GET", target); (w.Code == 429) != strings.Contains(limited, target) {
				t.Errorf("%s: GET %s = %d, want 429 exactly for %q", name, target, w.Code, limited)
			}
		}
	}
}

// An exemption for all limits of a service includes penalties and limits on running requests.
func TestSkipIfHoldsForEveryKindOfLimit(t *testing.T) {
	limits := httpmw.New(newNode(t), everybody, httpmw.SkipIf(func(r *http.Request) bool { return r.URL.Path == "/health" }))
	h := limits.Rule("none", "0/hour").Rule("slots", "0 concurrent").SharedPenalty("ban", "1/day").Wrap(silent())
	wantStatuses(t, h, []string{"/", "/", "/health"}, 429, 429, 200)
}

// A CORS layer outside of the limit answers preflights itself. SkipPreflights exempts preflights,
// and no other OPTIONS.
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
		"a CORS layer outside": {cors(limits.Rule("outside", "1/hour").Wrap(silent())), 204, 429},
		"SkipPreflights":       {limits.Rule("skip", "1/hour", httpmw.SkipPreflights()).Wrap(silent()), 200, 429},
		"neither":              {limits.Rule("neither", "1/hour").Wrap(silent()), 429, 429},
	} {
		send(x.h, "PUT", "/")
		if w := send(x.h, "OPTIONS", "/", preflight...); w.Code != x.preflight {
			t.Errorf("%s: a preflight got %d, want %d", name, w.Code, x.preflight)
		}
		if w := send(x.h, "OPTIONS", "/"); w.Code != x.options {
			t.Errorf("%s: OPTIONS got %d, want %d", name, w.Code, x.options)
		}
	}
}

// The size of an upload counts, and an upload without a size is refused.
func TestUploads(t *testing.T) {
	h := httpmw.New(newNode(t), everybody, logTo(t.Output())).Rule("upload", "100/minute", httpmw.CostBy(httpmw.ContentLength(1024))).Wrap(silent())
	for i, x := range []struct {
		length int64
		status int
	}{{-1, 411}, {10 << 20, 400}, {0, 200}, {60 << 10, 200}, {60 << 10, 429}, {1, 200}, {39 << 10, 200}, {1, 429}} {
		r, w := httptest.NewRequest("PUT", "/", strings.NewReader("x")), httptest.NewRecorder()
		r.ContentLength = x.length
		h.ServeHTTP(w, r)
		if w.Code != x.status {
			t.Errorf("upload %d of %d bytes: got %d %s, want %d", i, x.length, w.Code, w.Body, x.status)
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
		setup.Must(t, err)
		var read int64
		upload := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { read, _ = io.Copy(io.Discard, r.Body) })
		w := httptest.NewRecorder()
		httpmw.New(newNode(t), everybody, logTo(t.Output())).Rule("upload", "100/minute", httpmw.CostBy(httpmw.ContentLength(1024))).Wrap(upload).ServeHTTP(w, r)
		if w.Code != x.status || read != x.read {
			t.Errorf("%s: upload = %d after %d bytes, want %d after %d", name, w.Code, read, x.status, x.read)
		}
	}
}
