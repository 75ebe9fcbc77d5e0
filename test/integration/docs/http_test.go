package docs_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/test/sim"
)

func TestGuideShowsTheRealRefusal(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		handler := httpmw.New(s.StartAlone().Node, httpmw.ClientIP()).Rule("api", "5/minute").Wrap(http.NotFoundHandler())
		var w *httptest.ResponseRecorder
		for range 6 {
			w = httptest.NewRecorder()
			handler.ServeHTTP(w, httptest.NewRequest("GET", "/search", nil))
		}
		var want strings.Builder
		fmt.Fprintln(&want, "HTTP/1.1", w.Result().Status)
		for _, name := range []string{"Content-Type", "RateLimit-Policy", "RateLimit", "Retry-After"} {
			fmt.Fprintln(&want, name+":", w.Header().Get(name))
		}
		want.WriteString("\n" + w.Body.String())
		if !strings.Contains(readFiles(s.T, `^docs/http\.md$`)["docs/http.md"], want.String()) {
			s.Errorf("docs/http.md must show this response:\n%s", want.String())
		}
	})
}

// The guides say that shadow mode costs a request the same wait as enforcing the rule, and off none.
func TestShadowModeWaitsForTheOwner(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		s.Start(3)
		s.Settle()
		limits := httpmw.New(s.Replicas[0].Node, httpmw.Header("X-User"))
		for mode, waits := range map[string]bool{"enforce": true, "shadow": true, "off": false} {
			handler, began := limits.Rule(mode, "5/minute; mode "+mode).Wrap(http.NotFoundHandler()), time.Now()
			for user := range 30 { // other replicas own about 20 of these keys
				r := httptest.NewRequest("GET", "/", nil)
				r.Header.Set("X-User", fmt.Sprint(user))
				handler.ServeHTTP(httptest.NewRecorder(), r)
			}
			if took := time.Since(began); (took >= sim.RoundTrip) != waits {
				s.Errorf("mode %s: 30 requests take %v, want a wait: %t", mode, took, waits)
			}
		}
	})
}
