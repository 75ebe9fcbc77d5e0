package web

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/gin-gonic/gin"
	"github.com/go-chi/chi/v5"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/ginmw"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// batchRouters return a router with the routes /batch and /api/login, which meets the limit twice.
var batchRouters = map[string]func(limits *httpmw.Limits, batch, login http.HandlerFunc) http.Handler{
	"net/http": func(limits *httpmw.Limits, batch, login http.HandlerFunc) http.Handler {
		mux := http.NewServeMux()
		mux.Handle("POST /batch", batch)
		mux.Handle("POST /api/login", http.StripPrefix("/api", limits.Wrap(login)))
		return limits.Wrap(mux)
	},
	"chi": func(limits *httpmw.Limits, batch, login http.HandlerFunc) http.Handler {
		router := chi.NewRouter()
		router.Use(limits.Wrap)
		router.Post("/batch", batch)
		router.Route("/api", func(api chi.Router) { api.With(limits.Wrap).Post("/login", login) })
		return router
	},
	"gin": func(limits *httpmw.Limits, batch, login http.HandlerFunc) http.Handler {
		gin.SetMode(gin.ReleaseMode)
		router := gin.New()
		router.Use(ginmw.Middleware(limits))
		router.POST("/batch", gin.WrapF(batch))
		router.POST("/api/login", ginmw.Middleware(limits), gin.WrapF(login))
		return router
	},
}

// A batch sends shallow copies of its request through the router, in parallel. Each is charged once.
func TestSubrequestsOfABatchBehindRouters(t *testing.T) {
	for name, newRouter := range batchRouters {
		for option, tt := range map[string]struct {
			option httpmw.Option
			want   int64
		}{
			"a cost of 1":     {httpmw.Cost(1), 9},
			"OnlyStatus":      {httpmw.OnlyStatus(http.StatusUnauthorized), 9},
			"CostAfter":       {httpmw.CostAfter(func(int, http.Header) int64 { return 1 }), 9},
			"an exempt batch": {httpmw.SkipIf(func(r *http.Request) bool { return r.URL.Path == "/batch" }), 10},
		} {
			t.Run(name+", "+option, func(t *testing.T) {
				node := setup.Node(t, cluster.Config{})
				limits := httpmw.New(node, httpmw.ClientIP(), httpmw.Log(slog.New(slog.DiscardHandler))).Rule("api", "10/day", tt.option)

				var router http.Handler
				var guesses atomic.Int64
				router = newRouter(limits, func(w http.ResponseWriter, r *http.Request) {
					var subrequests sync.WaitGroup
					for range 20 {
						subrequest := r.WithContext(context.WithValue(r.Context(), chi.RouteCtxKey, nil)) // so that chi routes anew
						subrequest.URL = &url.URL{Path: "/api/login"}
						subrequests.Go(func() { router.ServeHTTP(httptest.NewRecorder(), subrequest) })
					}
					subrequests.Wait()
					w.WriteHeader(http.StatusOK)
				}, func(w http.ResponseWriter, _ *http.Request) {
					guesses.Add(1)
					w.WriteHeader(http.StatusUnauthorized)
				})
				for range 3 {
					router.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("POST", "/batch", nil))
				}
				if got := guesses.Load(); got != tt.want {
					t.Errorf("%d guesses have run, want %d", got, tt.want)
				}
			})
		}
	}
}
