package httpmw_test

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

// In the mode Shadow every request passes, and the headers show the limit as in the mode Enforce.
func TestShadow(t *testing.T) { synctest.Test(t, testShadow) }

func testShadow(t *testing.T) {
	node, start := newNode(t), time.Now()
	h := newLimit(node, bucket.MustRule("rule", "1/minute; mode shadow"), everybody)(silent())
	for i, x := range []struct {
		at    time.Duration
		limit string
	}{
		{0, `"1 per 1 minute";r=0;t=60`},
		{0, `"1 per 1 minute";r=0;t=60`}, // Enforce would deny the request
		{50 * time.Second, `"1 per 1 minute";r=0;t=10`},
		{60 * time.Second, `"1 per 1 minute";r=0;t=60`},
	} {
		time.Sleep(x.at - time.Since(start))
		w := send(h, "GET", "/")
		want := http.Header{"Ratelimit-Policy": {`"1 per 1 minute";q=1;w=60`}, "Ratelimit": {x.limit}}
		if w.Code != http.StatusOK || !reflect.DeepEqual(w.Header(), want) {
			t.Errorf("request %d: got %d %v, want %v", i, w.Code, w.Header(), want)
		}
	}
	never := newLimit(node, bucket.MustRule("never", "0/minute; mode shadow"), everybody)(silent())
	if w := send(never, "GET", "/"); w.Code != http.StatusOK || w.Header().Get("RateLimit") != `"0 per 1 minute";r=0` || w.Header().Get("Retry-After") != "" {
		t.Errorf("got %d %v", w.Code, w.Header())
	}
}

// A change of the mode has an effect on the next request.
func TestModesChange(t *testing.T) {
	rule := bucket.MustRule("rule", "0/minute")
	h := newLimit(newNode(t), rule, everybody)(silent())
	for _, x := range []struct {
		mode    bucket.Mode
		status  int
		headers bool
	}{
		{bucket.Enforce, 429, true},
		{bucket.Off, 200, false}, // without headers
		{bucket.Shadow, 200, true},
		{bucket.Enforce, 429, true},
	} {
		if err := rule.SetMode(x.mode); err != nil {
			t.Fatal(err)
		}
		w := send(h, "GET", "/")
		if w.Code != x.status || (w.Header().Get("RateLimit") != "") != x.headers || (w.Header().Get("RateLimit-Policy") != "") != x.headers {
			t.Errorf("%v: got %d %v", x.mode, w.Code, w.Header())
		}
	}
}

// RateLimit and the problem document name a penalty that has denied the request. RateLimit-Policy
// never does.
func TestPenalty(t *testing.T) { synctest.Test(t, testPenalty) }

func testPenalty(t *testing.T) {
	h := newLimit(newNode(t), bucket.MustRule("rule", "1/second; penalty banned = 2/hour fixed"), everybody)(silent())
	start := time.Now()
	for i, x := range []struct {
		at                time.Duration
		status            int
		limit, retryAfter string
		problem           string
	}{
		{0, 200, `"1 per 1 second";r=0;t=1`, "", ""},
		{0, 429, `"1 per 1 second";r=0;t=1`, "1", "quota-exceeded"},
		{0, 429, `"banned";r=0;t=3600`, "3600", "abnormal-usage-detected"},
		{10 * time.Second, 429, `"banned";r=0;t=3590`, "3590", "abnormal-usage-detected"},
		{time.Hour, 200, `"1 per 1 second";r=0;t=1`, "", ""},
	} {
		time.Sleep(x.at - time.Since(start))
		w := send(h, "GET", "/")
		if w.Code != x.status || w.Header().Get("RateLimit") != x.limit || w.Header().Get("Retry-After") != x.retryAfter ||
			w.Header().Get("RateLimit-Policy") != `"1 per 1 second";q=1;w=1` {
			t.Errorf("request %d: got %d %v, want %+v", i, w.Code, w.Header(), x)
		}
		if x.problem == "" {
			continue
		}
		var p struct {
			Type     string
			Violated []string `json:"violated-policies"`
		}
		if err := json.Unmarshal(w.Body.Bytes(), &p); err != nil {
			t.Fatal(err)
		}
		name := "1 per 1 second"
		if x.problem == "abnormal-usage-detected" {
			name = "banned"
		}
		if p.Type != "https://iana.org/assignments/http-problem-types#"+x.problem || !reflect.DeepEqual(p.Violated, []string{name}) {
			t.Errorf("request %d: %s", i, w.Body)
		}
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
		w := send(newLimit(always(denied), rule, everybody)(silent()), "GET", "/")
		if w.Code != want || w.Header().Get("Retry-After") != "1" || w.Header().Get("Cache-Control") != "no-store" {
			t.Errorf("%v: got %d %v, want %d", policy, w.Code, w.Header(), want)
		}
	}
}

// Under a leaky bucket an allowed request waits for its turn.
func TestDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		delayed := always(bucket.Decision{Allowed: true, Delay: 300 * time.Millisecond, Limit: bucket.Limit{Count: 1, Per: time.Second}})
		served := 0
		h := newLimit(delayed, bucket.MustRule("rule", "1/second leaky"), everybody)(
			http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served++ }))
		start := time.Now()
		if w := send(h, "GET", "/"); w.Code != 200 || served != 1 || time.Since(start) != 300*time.Millisecond {
			t.Errorf("got %d, served %d times, after %v", w.Code, served, time.Since(start))
		}

		canceled, cancel := context.WithCancel(t.Context())
		time.AfterFunc(100*time.Millisecond, cancel)
		tooShort, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		for ctx, longest := range map[context.Context]time.Duration{canceled: 100 * time.Millisecond, tooShort: 0} {
			start, w := time.Now(), httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/", nil))
			if served != 1 || w.Code != http.StatusServiceUnavailable || time.Since(start) > longest {
				t.Errorf("the context ends before the turn: got %d after %v", w.Code, time.Since(start))
			}
		}
	})
}

// The fields follow the settings of the cluster.
func TestFieldsFollowSettings(t *testing.T) {
	node, rule := newNode(t), bucket.MustRule("rule", "5/hour")
	h := newLimit(node, rule, everybody)(silent())
	if err := node.SetRule(rule, "9/hour", "alice"); err != nil {
		t.Fatal(err)
	}
	if got := send(h, "GET", "/").Header(); got.Get("RateLimit-Policy") != `"9 per 1 hour";q=9;w=3600` {
		t.Errorf("under another limit: %v", got)
	}
	if err := node.SetMode(nil, bucket.Off, "alice"); err != nil {
		t.Fatal(err)
	}
	if got := send(h, "GET", "/").Header(); len(got) > 0 {
		t.Errorf("while all limits are off: %v", got)
	}
}

// Only a rule in the mode Enforce refuses a request without a key or without a cost.
func TestNoKeyInEachMode(t *testing.T) {
	node := newNode(t)
	h := httpmw.New(node, userKey).Limit("rule", "5/hour", httpmw.CostBy(byHeader)).Wrap(silent())
	for mode, want := range map[bucket.Mode]int{bucket.Enforce: 400, bucket.Shadow: 200, bucket.Off: 200} {
		if err := node.SetMode(nil, mode, "alice"); err != nil {
			t.Fatal(err)
		}
		noKey, noCost := send(h, "GET", "/"), send(h, "GET", "/", "X-User", "bob", "X-Cost", "?")
		if noKey.Code != want || noCost.Code != want {
			t.Errorf("%v: got %d and %d", mode, noKey.Code, noCost.Code)
		}
	}
}
