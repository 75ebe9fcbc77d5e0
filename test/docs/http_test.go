package docs_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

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
