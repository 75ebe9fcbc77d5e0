package httpmw_test

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

// Middlewares around each other list all their limits, the limit with the fewest tokens left first.
func TestStacked(t *testing.T) { synctest.Test(t, testStacked) }

func testStacked(t *testing.T) {
	node, start := newNode(t), time.Now()
	wide := newLimit(node, bucket.MustRule("wide", "all = 5/minute"), everybody)
	narrow := newLimit(node, bucket.MustRule("narrow", "2/second; route = 3/minute"), everybody)
	policy := `"2 per 1 second";q=2;w=1, "route";q=3;w=60, "all";q=5;w=60`
	for i, x := range []struct {
		at                time.Duration
		status            int
		limit, retryAfter string
	}{
		{0, 200, `"2 per 1 second";r=1;t=1, "all";r=4;t=12`, ""},
		{0, 200, `"2 per 1 second";r=0;t=1, "all";r=3;t=12`, ""},
		{0, 429, `"2 per 1 second";r=0;t=1, "all";r=3;t=12`, "1"}, // the outer limit gets its token back
		{2 * time.Second, 200, `"route";r=0;t=18, "all";r=2;t=10`, ""},
		{3 * time.Second, 429, `"route";r=0;t=17, "all";r=2;t=9`, "17"},
		{20 * time.Second, 200, `"route";r=0;t=20, "all";r=2;t=4`, ""},
	} {
		time.Sleep(x.at - time.Since(start))
		w := send(wide(narrow(silent())), "GET", "/")
		if w.Code != x.status || w.Header().Get("RateLimit") != x.limit || w.Header().Get("Retry-After") != x.retryAfter || w.Header().Get("RateLimit-Policy") != policy ||
			len(w.Header()["Ratelimit"]) != 1 || len(w.Header()["Ratelimit-Policy"]) != 1 {
			t.Errorf("request %d: got %d %v", i, w.Code, w.Header())
		}
		for _, name := range []string{"RateLimit", "RateLimit-Policy"} {
			if _, err := parseList(w.Header().Get(name)); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}

// The older forms show one limit: the one that has denied the request, or else the one with the fewest
// tokens left.
func TestStackedInOlderForms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limits := httpmw.New(newNode(t), everybody, httpmw.Answers{Draft: httpmw.Draft6, X: httpmw.XRateLimit()})
		wide, narrow := limits.Limit("wide", "3/minute").Wrap, limits.Limit("narrow", "5/minute; 7/hour").Wrap
		shown := func(h http.Header, prefix string) string {
			return h.Get(prefix+"Remaining") + " of " + h.Get(prefix+"Limit")
		}
		for _, want := range []string{"2 of 3", "1 of 3", "0 of 3"} {
			h := send(wide(narrow(silent())), "GET", "/").Header()
			if shown(h, "RateLimit-") != want || shown(h, "X-RateLimit-") != want || h.Get("RateLimit-Policy") != "5;w=60, 7;w=3600, 3;w=60" {
				t.Errorf("got %v, want %s", h, want)
			}
		}
		w := send(narrow(wide(silent())), "GET", "/") // the inner limit denies the request
		if h := w.Header(); w.Code != 429 || shown(h, "RateLimit-") != "0 of 3" || shown(h, "X-RateLimit-") != "0 of 3" || h.Get("Retry-After") != "20" {
			t.Errorf("got %d %v", w.Code, h)
		}
	})
}
