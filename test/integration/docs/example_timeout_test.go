package docs_test

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/test/sim"
)

// withTimeout is the order of docs/http.md.
func withTimeout(api *httpmw.Limits, mux http.Handler) http.Handler {
	handler := http.TimeoutHandler(api.Wrap(recoverPanics(mux)), 30*time.Second, "")
	return handler
}

func recoverPanics(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			if recover() != nil {
				w.WriteHeader(http.StatusInternalServerError)
			}
		}()
		next.ServeHTTP(w, r)
	})
}

// A client sends its next request as soon as the last one has timed out. The work goes on.
func TestTimeoutLetsNoWorkEscape(t *testing.T) {
	freeErrors := httpmw.CostAfter(func(status int, _ http.Header) int64 {
		if status >= 500 {
			return 0
		}
		return -1 // a negative number keeps the route's cost
	})
	sim.Run(t, func(s *sim.Cluster) {
		limits := httpmw.New(s.StartAlone().Node, httpmw.ClientIP())
		for name, tt := range map[string]struct {
			api      *httpmw.Limits
			duration time.Duration // of the handler, which then panics if it is 0
			want     int32
		}{
			"a quota":     {limits.Rule("quota", "10/year", freeErrors), time.Minute, 10},
			"concurrency": {limits.Rule("slots", "2 concurrent"), time.Hour, 2},
			"panics":      {limits.Rule("panics", "10/year", freeErrors), 0, 50},
		} {
			var runs atomic.Int32
			handler := withTimeout(tt.api, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				runs.Add(1)
				if tt.duration == 0 {
					panic("a bug")
				}
				time.Sleep(tt.duration)
				w.WriteHeader(http.StatusOK)
			}))
			for range 50 {
				handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil))
			}
			time.Sleep(tt.duration)
			if got := runs.Load(); got != tt.want {
				s.Errorf("%s: the handler ran %d times, want %d", name, got, tt.want)
			}
		}
	})
}
