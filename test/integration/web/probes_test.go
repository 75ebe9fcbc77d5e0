package web

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/go-chi/chi/v5"
	"github.com/gorilla/mux"
	"github.com/labstack/echo/v4"

	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// isProbe is the exemption in docs/http.md.
func isProbe(r *http.Request) bool {
	return r.URL.EscapedPath() == "/healthz" && (r.Method == "GET" || r.Method == "HEAD")
}

// routersWithACatchAll route GET and HEAD of /healthz to health, and everything else to catchAll.
var routersWithACatchAll = map[string]func(health, catchAll http.Handler) http.Handler{
	"ServeMux": func(health, catchAll http.Handler) http.Handler {
		router := http.NewServeMux()
		router.Handle("GET /healthz", health) // also matches HEAD
		router.Handle("/", catchAll)
		return router
	},
	"chi": func(health, catchAll http.Handler) http.Handler {
		router := chi.NewRouter()
		router.Method("GET", "/healthz", health)
		router.Method("HEAD", "/healthz", health)
		router.Mount("/", catchAll)
		return router
	},
	"gorilla": func(health, catchAll http.Handler) http.Handler {
		router := mux.NewRouter()
		router.Handle("/healthz", health).Methods("GET", "HEAD")
		router.PathPrefix("/").Handler(catchAll)
		return router
	},
	"echo": func(health, catchAll http.Handler) http.Handler {
		router := echo.New()
		router.Match([]string{"GET", "HEAD"}, "/healthz", echo.WrapHandler(health))
		router.Any("/*", echo.WrapHandler(catchAll))
		return router
	},
}

// Probes are exempt. No request that resembles one runs the catch-all route beyond the limit.
func TestOnlyProbesAreExempt(t *testing.T) {
	const requests, limit = 100, 5
	for name, newRouter := range routersWithACatchAll {
		for request, wantProbes := range map[string]int64{
			"GET /healthz": requests, "HEAD /healthz": requests, "GET /healthz?verbose": requests,
			"POST /healthz": 0, "OPTIONS /healthz": 0, "GET /%68ealthz": 0, "HEAD /health%7A": 0, "GET /healthz/": 0,
		} {
			t.Run(name+" "+request, func(t *testing.T) {
				var probes, others atomic.Int64
				router := newRouter(counting(&probes), counting(&others))
				server := httptest.NewServer(httpmw.New(newNode(t), httpmw.ClientIP(), httpmw.SkipIf(isProbe)).Rule("api", "5/hour").Wrap(router))
				defer server.Close()
				method, target, _ := strings.Cut(request, " ")
				for range requests {
					r, _ := http.NewRequest(method, server.URL+target, nil)
					w, err := server.Client().Do(r)
					setup.Must(t, err)
					w.Body.Close()
				}
				// Some routers decode the path, and take a resembling request for a probe.
				if want := max(limit, wantProbes); probes.Load() < wantProbes || probes.Load()+others.Load() != want {
					t.Errorf("the health check ran %d times, and the catch-all %d; want %d in all, with at least %d probes", probes.Load(), others.Load(), want, wantProbes)
				}
			})
		}
	}
}

func counting(runs *atomic.Int64) http.Handler {
	return http.HandlerFunc(func(http.ResponseWriter, *http.Request) { runs.Add(1) })
}
