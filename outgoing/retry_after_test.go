package outgoing_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/outgoing"
)

func TestRetryAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // begins on 2000-01-01 at midnight UTC
		const s = time.Second
		for _, tt := range []struct {
			response http.Response
			want     time.Duration
		}{
			{tryResult(429, "Retry-After", "120"), 120 * s},
			{tryResult(429, "Retry-After", " 7 "), 7 * s},
			{tryResult(429, "Retry-After", "0"), s},
			{tryResult(503, "Retry-After", "Sat, 01 Jan 2000 00:01:00 GMT"), 60 * s},
			{tryResult(503, "Retry-After", "Sat, 01 Jan 2000 00:01:00 GMT", "Date", "Sat, 01 Jan 2000 00:00:50 GMT"), 10 * s},
			{tryResult(503, "Retry-After", "Fri, 31 Dec 1999 23:59:59 GMT"), s},
			{tryResult(429, "Retry-After", "99999999999999"), 365 * 24 * time.Hour},
			{tryResult(429, "Retry-After", "946684860"), 60 * s},
			{tryResult(403, "RateLimit", `"a";r=0;t=60`, "X-RateLimit-Remaining", "0", "X-RateLimit-Reset", "3600"), 60 * s},
			{tryResult(429, "Retry-After", "-5"), s},
			{tryResult(429, "Retry-After", "soon"), s},
			{tryResult(429), s},
			{tryResult(503), 0},
			{tryResult(403), 0},
			{tryResult(503, "Retry-After", "NaN"), 0},
			{tryResult(429, "Retry-After", "2.0"), 2 * s},
			{tryResult(429, "Retry-After", "0.25"), s / 4},
			{tryResult(429, "Retry-After", "1", "Retry-After-Ms", "120"), 120 * time.Millisecond},
			{tryResult(403, "Retry-After", "60"), 60 * s},
			{tryResult(202, "Retry-After", "60"), 0},
			{tryResult(200, "Retry-After", "60", "X-GitHub-Request-Id", "1"), 60 * s},
			{tryResult(403, "X-RateLimit-Remaining", "0", "X-RateLimit-Reset", "946684890"), 90 * s},
			{tryResult(200, "X-RateLimit-Remaining", "0", "X-RateLimit-Reset", "946684890"), 0},
			{tryResult(200, "RateLimit", `"a";r=0;t=60`), 0},
			{tryResult(418, "Retry-After", "120"), 120 * s},
			{tryResult(403, "X-RateLimit-Remaining", "7", "X-RateLimit-Reset", "946684890"), 0},
			{tryResult(403, "X-RateLimit-Remaining", "0", "X-RateLimit-Reset", "946684000"), s},
			{tryResult(429, "X-RateLimit-Remaining", "0", "X-RateLimit-Reset", "946684890", "Date", "Sat, 01 Jan 2000 00:01:00 GMT"), 30 * s},
			{tryResult(429, "X-RateLimit-Remaining", "0", "X-RateLimit-Reset", "946684890500"), 90*s + s/2},
			{tryResult(429, "RateLimit-Remaining", "0", "RateLimit-Reset", "30"), 30 * s},
			{tryResult(429, "Stripe-Version", "2025-09-30", "Stripe-Rate-Limited-Reason", "global-rate"), s},
			{tryResult(429, "Stripe-Version", "2025-09-30", "Stripe-Rate-Limited-Reason", "endpoint-concurrency"), s},
			{tryResult(429, "Stripe-Version", "2025-09-30", "Stripe-Rate-Limited-Reason", "resource-specific"), 0},
			{tryResult(429, "Stripe-Rate-Limited-Reason", "resource-specific"), 0},
			{tryResult(429, "Stripe-Version", "2025-09-30"), 0},
			{tryResult(529, "Retry-After", "5"), 5 * s},
			{tryResult(529), 0},
			{tryResult(429, "x-ratelimit-remaining-requests", "0", "x-ratelimit-reset-requests", "6m0s"), 360 * s},
			{tryResult(429, "x-ratelimit-remaining-tokens", "0", "x-ratelimit-reset-tokens", "250ms"), s / 4},
			{tryResult(429, "x-ratelimit-remaining-tokens", "0", "x-ratelimit-reset-tokens", "7.5s", "x-ratelimit-remaining-requests", "9", "x-ratelimit-reset-requests", "1h"), 7*s + s/2},
			{tryResult(429, "x-ratelimit-remaining-tokens", "0", "x-ratelimit-reset-tokens", "-3s"), s},
			{tryResult(200, "x-ratelimit-remaining-requests", "0", "x-ratelimit-reset-requests", "6m0s"), 0},
			{tryResult(429, "X-Rate-Limit-Remaining", "0", "X-Rate-Limit-Reset", "946684890"), 90 * s},
			{tryResult(429, "X-Rate-Limit-Reset", "30"), 30 * s},
			{tryResult(403, "X-Rate-Limit-Reset", "30"), 0},
			{tryResult(429, "RateLimit", "limit=100,remaining=0,reset=50"), 50 * s},
			{tryResult(403, "RateLimit", "reset=50, remaining=0, limit=100"), 50 * s},
			{tryResult(403, "RateLimit", "limit=100, remaining=1, reset=50"), 0},
			{tryResult(500, "Retry-After", "5"), 0},
			{tryResult(301, "Retry-After", "5"), 0},
			{tryResult(429, "RateLimit", `"a";r=0;t=1`), s},
			{tryResult(429, "Retry-After", "3", "RateLimit", `"a";r=0;t=9`), 3 * s},
			{tryResult(403, "RateLimit", `"a";r=0;t=5`), 5 * s},
			{tryResult(403, "RateLimit", `"a";r=1;t=5`), 0},
			{tryResult(429, "RateLimit", `api;a=0;w=50`), 50 * s},
			{tryResult(403, "RateLimit", `a;a=0;w=5, "day";a=1;w=900, t;a=0;w=8;c=2`), 8 * s},
			{tryResult(403, "RateLimit", `api;a=1;w=50`), 0},
			{tryResult(403, "RateLimit", `"a";r=0`), 0},
			{tryResult(403, "RateLimit", `"a";r=0;t=5, "b"; r=0 ; t=8;pk=:cHsdsRa894==:`, "RateLimit", `"c";r=2;t=90`), 8 * s},
			{tryResult(403, "RateLimit", `"a, \";r=0;t=5";r=4;t=6`), 0},
		} {
			if got := outgoing.RetryAfter(&tt.response); got != tt.want {
				t.Errorf("RetryAfter(%d %v) = %v, want %v", tt.response.StatusCode, tt.response.Header, got, tt.want)
			}
		}
	})
}

// A header that gives no time must not hide another header that does.
func TestRetryAfterSkipsHeadersWithoutATime(t *testing.T) {
	withoutTime := map[string][]string{
		"RateLimit":      {"", "soon", `"a"`, `"a";r=0`, `"a";r=0;t=`, `"a";r=0;t=-1`, `"a";t=5`, `"a";r=3;t=5`, "limit=10, remaining=0"},
		"Retry-After":    {"", "soon", "-1"},
		"Retry-After-Ms": {"", "soon", "-1"},
	}
	withTime := [][]string{
		{"X-RateLimit-Reset", "40"},
		{"X-RateLimit-Remaining", "0", "X-RateLimit-Reset", "40"},
		{"X-Rate-Limit-Remaining", "0", "X-Rate-Limit-Reset", "40"},
		{"RateLimit-Remaining", "0", "RateLimit-Reset", "40"},
		{"X-RateLimit-Remaining-Tokens", "0", "X-RateLimit-Reset-Tokens", "40s"},
	}
	for name, values := range withoutTime {
		for _, value := range values {
			for _, others := range withTime {
				r := tryResult(429, append([]string{name, value}, others...)...)
				if got := outgoing.RetryAfter(&r); got != 40*time.Second {
					t.Errorf("RetryAfter(429 %v) = %v, want 40s", r.Header, got)
				}
			}
		}
	}
}

// GitHub tells a secondary rate limit from a missing permission only in the body, which the caller
// still needs.
func TestRetryAfterReadsGitHubsReason(t *testing.T) {
	for body, want := range map[string]time.Duration{
		`{"message":"You have exceeded a secondary rate limit."}` + strings.Repeat(" ", 5000): time.Minute,
		`{"message":"Resource not accessible by integration"}`:                                0,
	} {
		w := tryResult(403, "X-GitHub-Request-Id", "1", "X-RateLimit-Remaining", "4000")
		w.Body = io.NopCloser(strings.NewReader(body))
		got := outgoing.RetryAfter(&w)
		if left, _ := io.ReadAll(w.Body); got != want || string(left) != body {
			t.Errorf("RetryAfter(%.50s) = %v, leaving %d bytes; want %v and the whole body", body, got, len(left), want)
		}
	}
}

// Whatever a provider answers, the pause is between 0 and a year.
func FuzzRetryAfter(f *testing.F) {
	f.Add(429, "9223372036854775807", "", "", "")
	f.Add(503, "Fri, 31 Dec 9999 23:59:59 GMT", "Sat, 01 Jan 2000 00:00:05 GMT", "", "")
	f.Add(200, "", "", `"a,\"";r=0;t=2, "b";r=1`, strings.Repeat("9", 400))
	f.Fuzz(func(t *testing.T, status int, after, date, limits, reset string) {
		w := tryResult(status, "Retry-After", after, "Date", date, "RateLimit", limits, "X-RateLimit-Remaining", "0", "X-RateLimit-Reset", reset)
		if d := outgoing.RetryAfter(&w); d < 0 || d > 365*24*time.Hour {
			t.Errorf("RetryAfter(%d %q) = %v, want between 0 and a year", status, w.Header, d)
		}
	})
}
