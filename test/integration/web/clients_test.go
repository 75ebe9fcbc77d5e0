package web

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-retryablehttp"

	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// direct is a RoundTripper that calls a handler.
type direct struct{ h http.Handler }

func (d direct) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	r = r.Clone(r.Context())
	r.RemoteAddr = "192.0.2.1:4711"
	d.h.ServeHTTP(w, r)
	return w.Result(), nil
}

// A client that respects Retry-After is denied once, and its second request passes, with
// Retry-After in any form.
func TestRetryableClient(t *testing.T) {
	for name, answers := range map[string]httpmw.Responses{"seconds": {}, "a date": {RetryDate: true}} {
		synctest.Test(t, func(t *testing.T) {
			requests := 0
			h := httpmw.New(newNode(t), httpmw.ClientIP(), answers).Rule("rule", "1 per 7 seconds").Wrap(http.HandlerFunc(served))
			client := retryablehttp.NewClient()
			client.Logger = nil
			client.HTTPClient = &http.Client{Transport: direct{http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				requests++
				h.ServeHTTP(w, r)
			})}}
			start := time.Now()
			for i, want := range []int{1, 3, 5} {
				response, err := client.Get("http://shop.example/")
				setup.Must(t, err)
				response.Body.Close()
				if response.StatusCode != http.StatusOK || requests != want {
					t.Errorf("%s: call %d: %d after %d requests", name, i, response.StatusCode, requests)
				}
			}
			if waited := time.Since(start); waited != 14*time.Second {
				t.Errorf("%s: the client waited %v after two denials", name, waited)
			}
		})
	}
}
