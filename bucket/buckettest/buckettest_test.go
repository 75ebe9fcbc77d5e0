package buckettest_test

import (
	"net/http"
	"net/http/httptest"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/bucket/buckettest"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
)

// A Limiter and a node give the same responses, until a limit is reached.
func TestHeadersAreThoseOfANode(t *testing.T) {
	for _, text := range []string{"10/minute", "10/minute; 20/day", "9/minute burst 12", "10/minute fixed", "10/minute log", "2 concurrent", "3/minute; mode shadow", "3/minute; mode off"} {
		synctest.Test(t, func(t *testing.T) {
			node, err := cluster.Start(t.Context(), cluster.Config{})
			if err != nil {
				t.Fatal(err)
			}
			defer node.Close(t.Context())
			served := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
			real := httpmw.New(node, httpmw.ClientIP()).Limit("rule", text).Wrap(served)
			fake := httpmw.New(new(buckettest.Limiter), httpmw.ClientIP()).Limit("rule", text).Wrap(served)
			for i := range 3 {
				want, got := httptest.NewRecorder(), httptest.NewRecorder()
				real.ServeHTTP(want, httptest.NewRequest("GET", "/", nil))
				fake.ServeHTTP(got, httptest.NewRequest("GET", "/", nil))
				if got.Code != want.Code || !reflect.DeepEqual(got.Header(), want.Header()) {
					t.Errorf("%s: response %d has %v, want %v", text, i, got.Header(), want.Header())
				}
			}
		})
	}
}

// Deny denies one rule, with the headers of a real denial, and charges nothing.
func TestDeny(t *testing.T) {
	var limiter buckettest.Limiter
	limits := httpmw.New(&limiter, httpmw.Const("everybody"))
	h := limits.Limit("app", "10/hour").Limit("search", "5/minute").Limit("slots", "2 concurrent").Wrap(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		if n := limiter.Charged("slots", "everybody"); n != 1 {
			t.Errorf("%d requests are running", n)
		}
	}))
	for i, x := range []struct {
		denied            string
		status            int
		limit, retryAfter string
	}{
		{"", 200, `"2 concurrent";r=1, "5 per 1 minute";r=4;t=12, "10 per 1 hour";r=9;t=360`, ""},
		{"search", 429, `"5 per 1 minute";r=0;t=60, "2 concurrent";r=1, "10 per 1 hour";r=9;t=360`, "60"},
		{"slots", 429, `"2 concurrent";r=0`, ""},
		{"", 200, `"2 concurrent";r=1, "5 per 1 minute";r=3;t=12, "10 per 1 hour";r=8;t=360`, ""},
	} {
		if x.denied != "" {
			limiter.Deny(x.denied, time.Minute)
		}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
		if w.Code != x.status || w.Header().Get("RateLimit") != x.limit || w.Header().Get("Retry-After") != x.retryAfter {
			t.Errorf("request %d: got %d %v", i, w.Code, w.Header())
		}
		limiter.Allow(x.denied)
	}
	if app, slots := limiter.Charged("app", "everybody"), limiter.Charged("slots", "everybody"); app != 2 || slots != 0 {
		t.Errorf("%d tokens of the application, %d slots", app, slots)
	}
}

// Settle changes a charge, and Wait never waits.
func TestSettle(t *testing.T) {
	var limiter buckettest.Limiter
	rule := bucket.MustRule("rule", "10/hour")
	d, err := limiter.Wait(t.Context(), rule, "a", 5)
	if err != nil {
		t.Fatal(err)
	}
	d, err = limiter.Settle(t.Context(), rule, "a", d.Receipt, 12)
	if err != nil || d.Remaining != 0 || limiter.Charged("rule", "a") != 12 {
		t.Errorf("got %+v, %v, and %d tokens", d, err, limiter.Charged("rule", "a"))
	}
}

// A request that passes free of charge stays free, as with a node.
func TestFreeRequests(t *testing.T) {
	for _, mode := range []bucket.Mode{bucket.Off, bucket.Shadow} {
		var limiter buckettest.Limiter
		limiter.Deny("slots", time.Minute)
		limiter.Deny("rate", time.Minute)
		release, _, _ := limiter.Acquire(t.Context(), bucket.MustRule("slots", "2 concurrent", bucket.WithMode(mode)), "a")
		release()
		rate := bucket.MustRule("rate", "10/hour", bucket.WithMode(mode))
		d, _ := limiter.Take(t.Context(), rate, "a", 2)
		d, _ = limiter.Settle(t.Context(), rate, "a", d.Receipt, 5)
		if slots, tokens := limiter.Charged("slots", "a"), limiter.Charged("rate", "a"); slots != 0 || tokens != 0 || !d.Receipt.IsFree() {
			t.Errorf("mode %v: %d slots, %d tokens, receipt %+v", mode, slots, tokens, d.Receipt)
		}
	}
}
