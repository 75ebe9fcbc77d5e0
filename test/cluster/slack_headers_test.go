package cluster_test

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/test/sim"
)

// A replica that admits by slack doesn't know how many tokens are left, and must not invent a number.
// Near the limit the owner decides, so the numbers are there when they matter.
func TestSlackInventsNoHeaders(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		const text = "100/day; slack 20"
		key := s.Replicas[1].KeyOf(bucket.MustRule("api", text), 0)
		handler := httpmw.New(s.Replicas[0].Node, httpmw.Const(key)).Limit("api", text).Wrap(http.NotFoundHandler())
		for i := 1; i <= 101; i++ {
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
			hasNumbers := w.Header().Get("RateLimit") != "" || w.Header().Get("X-RateLimit-Remaining") != ""
			switch {
			case i <= 50 && hasNumbers, i >= 95 && !hasNumbers:
				s.Fatalf("response %d has the headers %v", i, w.Header())
			case i == 101 && w.Header().Get("Retry-After") == "":
				t.Errorf("the last response is %d, with the headers %v", w.Code, w.Header())
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
}
