package httpmw_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// An own function for refusals can read the limit in every case.
func TestRefusedWithoutADecision(t *testing.T) {
	var got httpmw.Refusal
	responses := httpmw.Responses{Refused: func(w http.ResponseWriter, _ *http.Request, why httpmw.Refusal) {
		got = why
		after, _ := why.RetryAfter()
		fmt.Fprintf(w, "%s %v %v %v %v", why.Rule, why.Decision.Limit, after, why.Penalized(), why.Err)
	}}
	for name, x := range map[string]struct {
		limiter bucket.Limiter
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
		w := send(httpmw.New(x.limiter, x.key, responses, logTo(t.Output())).Rule("rule", "0/minute", x.opts...).Wrap(unserved(t)), "GET", "/")
		if w.Code != x.status || got.Status != x.status || got.Rule != x.rule || (got.Err == nil) != (x.rule != "") {
			t.Errorf("%s: GET / = %d with Refusal %+v, want %d and rule %q, or Err without a rule", name, w.Code, got, x.status, x.rule)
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
		h := httpmw.New(newNode(t), everybody, httpmw.CostBy(byHeader)).Rule("rule", strings.TrimSuffix(text, "; ")).Wrap(silent())
		w := send(h, "GET", "/", "X-Cost", x.cost)
		if w.Code != x.status || w.Header().Get("Retry-After") != "" || !strings.Contains(w.Body.String(), x.detail) {
			t.Errorf("%s: a cost of %s got %d %v %s, want %d with %q and no Retry-After", text, x.cost, w.Code, w.Header(), w.Body, x.status, x.detail)
		}
	}
}

// A denial is small and cheap, whatever the client sends.
func TestDenialsAreSmall(t *testing.T) {
	long := strings.Repeat(`<"%`, 10_000)
	var types strings.Builder
	for i := range 50_000 {
		fmt.Fprintf(&types, "text/%d;q=0.1,", i)
	}
	h := httpmw.New(newNode(t), userKey, httpmw.Responses{ByAccept: true, X: httpmw.XRateLimit()}, logTo(t.Output())).Rule("rule", "0/minute").Wrap(unserved(t))
	for name, r := range map[string]*http.Request{
		"a path":      {Method: "GET", URL: &url.URL{Path: "/" + long}, Header: http.Header{"X-User": {"a"}}},
		"a query":     {Method: "GET", URL: &url.URL{Path: "/", RawQuery: long}, Header: http.Header{"X-User": {"a"}}},
		"a key":       {Method: "GET", URL: &url.URL{Path: "/"}, Header: http.Header{"X-User": {long}}},
		"no key":      {Method: "GET", URL: &url.URL{Path: "/"}, Header: http.Header{"X-Other": {long}}},
		"many types":  {Method: "GET", URL: &url.URL{Path: "/"}, Header: http.Header{"X-User": {"a"}, "Accept": {types.String() + "text/plain"}}},
		"a long type": {Method: "GET", URL: &url.URL{Path: "/"}, Header: http.Header{"X-User": {"a"}, "Accept": {long}}},
	} {
		w := httptest.NewRecorder()
		// About 40 are normal, and some more under the race detector. One for each part of the
		// input would be thousands.
		if n := testing.AllocsPerRun(5, func() { h.ServeHTTP(httptest.NewRecorder(), r) }); n > 200 {
			t.Errorf("%s: ServeHTTP() made %v allocations, want at most 200", name, n)
		}
		h.ServeHTTP(w, r)
		var size bytes.Buffer
		_ = w.Result().Write(&size)
		if size.Len() > 1000 {
			t.Errorf("%s: the response has %d bytes, want at most 1000", name, size.Len())
		}
	}
}

func TestNoKey(t *testing.T) {
	for name, key := range map[string]httpmw.KeyFunc{
		"error":         func(*http.Request) (string, error) { return "", errors.New("who are you?") },
		"error and key": func(*http.Request) (string, error) { return "alice", errors.New("are you really?") },
		"empty key":     func(*http.Request) (string, error) { return "", nil },
	} {
		t.Run(name, func(t *testing.T) {
			h := newLimit(unreachable(t), newRule(t, bucket.Limit{Count: 1, Per: time.Second}), key, logTo(t.Output()))(unserved(t))
			checkRefusal(t, send(h, "GET", "/a/b?c=d"), http.StatusBadRequest,
				`{"type":"about:blank","title":"Bad Request","status":400,`+
					`"detail":"the request does not identify its client"}`)
		})
	}
}

func TestNoDecision(t *testing.T) {
	for name, err := range map[string]error{
		"closed":            errors.New("node closed"),
		"context canceled":  context.Canceled,
		"deadline exceeded": context.DeadlineExceeded,
	} {
		t.Run(name, func(t *testing.T) {
			failing := limiterFunc(t, func(context.Context, *bucket.Rule, string, int64) (bucket.Decision, error) {
				return bucket.Decision{}, err
			})
			h := newLimit(failing, newRule(t, bucket.Limit{Count: 1, Per: time.Second}), everybody)(unserved(t))
			checkRefusal(t, send(h, "GET", "/a/b?c=d"), http.StatusServiceUnavailable,
				`{"type":"https://iana.org/assignments/http-problem-types#temporary-reduced-capacity",`+
					`"title":"Request cannot be satisfied due to temporary server capacity constraints","status":503}`)
		})
	}
}

// checkRefusal checks for a problem document without headers about limits.
func checkRefusal(t *testing.T, w *httptest.ResponseRecorder, status int, body string) {
	t.Helper()
	want := http.Header{
		"Cache-Control":          {"no-store"},
		"Content-Type":           {"application/problem+json"},
		"X-Content-Type-Options": {"nosniff"},
	}
	if w.Code != status || !reflect.DeepEqual(w.Header(), want) {
		t.Errorf("response = %d %v, want %d %v", w.Code, w.Header(), status, want)
	}
	if got := w.Body.String(); got != body+"\n" {
		t.Errorf("got body\n%swant\n%s", got, body)
	}
}

// TestDenialOverHTTP compares the responses to GET, HEAD and POST on a real server.
func TestDenialOverHTTP(t *testing.T) {
	server := httptest.NewServer(newLimit(newNode(t), newRule(t, bucket.Limit{Count: 0, Per: time.Hour}), httpmw.ClientIP())(unserved(t)))
	defer server.Close()
	headers := map[string]http.Header{}
	for _, method := range []string{"GET", "HEAD", "POST"} {
		r, err := http.NewRequest(method, server.URL+"/x", nil)
		setup.Must(t, err)
		response, err := server.Client().Do(r)
		setup.Must(t, err)
		body, err := io.ReadAll(response.Body)
		response.Body.Close()
		if err != nil || response.StatusCode != http.StatusTooManyRequests {
			t.Errorf("%s request = %d, %v; want 429", method, response.StatusCode, err)
		}
		length, err := strconv.Atoi(response.Header.Get("Content-Length"))
		if err != nil || (len(body) != length) != (method == "HEAD") || method == "HEAD" && len(body) > 0 {
			t.Errorf("%s: %d bytes of body under Content-Length %q", method, len(body), response.Header.Get("Content-Length"))
		}
		response.Header.Del("Date")
		headers[method] = response.Header
	}
	if !reflect.DeepEqual(headers["HEAD"], headers["GET"]) || !reflect.DeepEqual(headers["POST"], headers["GET"]) {
		t.Errorf("headers = %v, want the same for HEAD, GET and POST", headers)
	}
}

// A denial by the policy Deny is a fault of the service. A denial by a local share is not.
func TestStatusByFailurePolicy(t *testing.T) {
	denied := bucket.Decision{Limit: bucket.Limit{Count: 10, Per: time.Minute}, Degraded: true, Reason: bucket.ByPolicy, RetryAfter: time.Second}
	for policy, want := range map[bucket.FailurePolicy]int{
		bucket.LocalShare: http.StatusTooManyRequests,
		bucket.Deny:       http.StatusServiceUnavailable,
	} {
		rule := bucket.MustRule("rule", "10/minute", bucket.WithFailurePolicy(policy))
		w := send(newLimit(always(t, denied), rule, everybody)(silent()), "GET", "/")
		if w.Code != want || w.Header().Get("Retry-After") != "1" || w.Header().Get("Cache-Control") != "no-store" {
			t.Errorf("policy %v: GET / = %d %v, want %d with Retry-After 1 and no-store", policy, w.Code, w.Header(), want)
		}
	}
}

// A refusal names what the client can add to its request, and nothing about the service.
func TestRefusalNamesTheMissingPart(t *testing.T) {
	for want, key := range map[string]httpmw.Key{
		": header X-User missing":                  userKey,
		": header X-Api-Key missing":               httpmw.All(httpmw.Method(), httpmw.Hashed(httpmw.Header("x-api-key"))),
		": cookie session missing":                 httpmw.Cookie("session"),
		": bearer token missing":                   httpmw.FirstOf(userKey, httpmw.Bearer()),
		": Basic authentication user name missing": httpmw.BasicUser(),
		"": httpmw.Route(),
	} {
		h := httpmw.New(unreachable(t), key, logTo(t.Output())).Rule("rule", "1/hour").Wrap(unserved(t))
		checkRefusal(t, send(h, "GET", "/"), http.StatusBadRequest,
			`{"type":"about:blank","title":"Bad Request","status":400,"detail":"the request does not identify its client`+want+`"}`)
	}
}
