package migrating_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// These tests limit clients as docs/migrating/flask-limiter.md advises, and check that a client gets
// what it got from Flask-Limiter.

// withLimits runs a test in simulated time.
func withLimits(t *testing.T, test func(*testing.T, *httpmw.Limits, *http.ServeMux)) {
	synctest.Test(t, func(t *testing.T) {
		node := setup.Node(t, cluster.Config{})
		test(t, httpmw.New(node, httpmw.ClientIP()), http.NewServeMux())
	})
}

var emptyPage = http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})

// poll requests all paths once in each interval, and counts the requests that pass and those that are
// denied.
func poll(h http.Handler, interval, length time.Duration, paths ...string) (passed, denied int) {
	for range length / interval {
		for _, path := range paths {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
			if w.Code == http.StatusTooManyRequests {
				denied++
			} else {
				passed++
			}
		}
		time.Sleep(interval)
	}
	return passed, denied
}

func TestBlueprintCountsEachRoute(t *testing.T) {
	withLimits(t, func(t *testing.T, limits *httpmw.Limits, mux *http.ServeMux) {
		group, paths := limits.Rule("group", "60/minute fixed", httpmw.PerRoute()), []string{"/a", "/b", "/c", "/d"}
		for _, path := range paths {
			mux.Handle(path, group.Wrap(emptyPage))
		}
		if passed, denied := poll(mux, 2*time.Second, 10*time.Minute, paths...); denied > 0 {
			t.Errorf("at half of each route's limit, %d requests pass and %d are denied; want none denied", passed, denied)
		}
		if passed, _ := poll(mux, time.Second/2, 10*time.Minute, "/a"); passed != 600 {
			t.Errorf("at twice the limit, %d requests pass; want 600", passed)
		}
	})
}

func TestApplicationLimitsCountOnlyPages(t *testing.T) {
	withLimits(t, func(t *testing.T, limits *httpmw.Limits, mux *http.ServeMux) {
		mux.Handle("GET /page", emptyPage)
		mux.Handle("GET /static/", emptyPage)
		h := limits.Rule("app", "30/minute fixed", httpmw.Except(mux, "GET /static/", "")).Wrap(mux)
		view := []string{"/page", "/static/app.css", "/static/app.js", "/static/logo.png", "/favicon.ico"}
		if passed, denied := poll(h, 3*time.Second, 10*time.Minute, view...); denied > 0 {
			t.Errorf("with 20 views a minute, %d requests pass and %d are denied; want none denied", passed, denied)
		}
		if _, denied := poll(h, time.Second, 10*time.Minute, view...); denied != 300 {
			t.Errorf("with 60 views a minute, %d requests are denied; want 300", denied)
		}
	})
}

// A greedy client is banned for the rest of each hour, so it gets one minute's calls in an hour.
func TestMetaLimitsBanForTheWindow(t *testing.T) {
	withLimits(t, func(t *testing.T, limits *httpmw.Limits, _ *http.ServeMux) {
		h := limits.SharedPenalty("abuse", "20/hour fixed").Rule("api", "10/minute fixed").Wrap(emptyPage)
		if passed, _ := poll(h, time.Second, 24*time.Hour, "/"); passed != 240 {
			t.Errorf("%d requests pass in a day, want 240", passed)
		}
	})
}

func TestBatchUnderASlidingWindowNeedsATokenBucket(t *testing.T) {
	for algorithm, want := range map[string]int{"sliding": 200, "sliding aligned": 200, "": 400} {
		withLimits(t, func(t *testing.T, limits *httpmw.Limits, _ *http.ServeMux) {
			h := limits.Rule("api", fmt.Sprint("40/minute ", algorithm)).Wrap(emptyPage)
			if passed, _ := poll(h, time.Minute, 10*time.Minute, slices.Repeat([]string{"/"}, 40)...); passed != want {
				t.Errorf("%q: %d requests of ten batches pass, want %d", algorithm, passed, want)
			}
		})
	}
}
