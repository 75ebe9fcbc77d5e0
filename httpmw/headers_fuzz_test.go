package httpmw_test

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

// FuzzResponses sends any Accept, and begins with any Retry-After. The response must have one of
// the three forms, and the later Retry-After.
func FuzzResponses(f *testing.F) {
	for _, s := range []string{"", "*/*", "text/html;q=0.5, */*", "text/plain;q=1.0000", ";;q==,,", "text/html;q=-1"} {
		f.Add(s, "17")
	}
	for _, s := range []string{"0", "99999999999999999999", "Sat, 01 Jan 2000 00:00:05 GMT", "-1", "1.5", "Fri, 31 Dec 9999 23:59:59 GMT"} {
		f.Add("", s)
	}
	rule := bucket.MustRule("rule", "0/minute")
	d := bucket.Decision{Limit: rule.Limits()[0], RetryAfter: 10 * time.Second}
	f.Fuzz(func(t *testing.T, accept, had string) {
		synctest.Test(t, func(t *testing.T) {
			h := newLimit(always(t, d), rule, everybody, httpmw.Responses{ByAccept: true})(unserved(t))
			around := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Retry-After", had)
				h.ServeHTTP(w, r)
			})
			w := send(around, "GET", "/", "Accept", accept)
			if after := w.Header().Get("Retry-After"); w.Code != 429 || after != "10" && after != had {
				t.Errorf("GET / = %d %v, want 429 with Retry-After 10 or %q", w.Code, w.Header(), had)
			}
			switch w.Header().Get("Content-Type") {
			case "application/problem+json", "text/html; charset=utf-8", "text/plain; charset=utf-8":
			default:
				t.Errorf("header = %v, want a Content-Type for a problem document, HTML or text", w.Header())
			}
		})
	})
}
