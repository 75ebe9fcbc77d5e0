package outgoing_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/outgoing"
)

// Whatever a provider answers, the pause is 0, or at least a second.
func FuzzRetryAfter(f *testing.F) {
	f.Add(429, "9223372036854775807", "", "")
	f.Add(503, "Fri, 31 Dec 9999 23:59:59 GMT", "Sat, 01 Jan 2000 00:00:05 GMT", "")
	f.Add(200, "", "", `"a,\"";r=0;t=2, "b";r=1`)
	f.Fuzz(func(t *testing.T, status int, after, date, limits string) {
		header := http.Header{"Retry-After": {after}, "Date": {date}, "Ratelimit": {limits}}
		if d := outgoing.RetryAfter(&http.Response{StatusCode: status, Header: header}); d != 0 && d < time.Second {
			t.Errorf("%d %q: a pause of %v", status, header, d)
		}
	})
}
