package cluster_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/test/sim"
)

type customerKey struct{}

// stackRuns counts how often each part of the production stack has run, on all replicas.
type stackRuns struct{ authentications, searches, exports atomic.Int64 }

// productionStack returns the handler that docs/http.md prints.
func productionStack(node bucket.Limiter, runs *stackRuns) http.Handler {
	search := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { runs.searches.Add(1) })
	export := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { runs.exports.Add(1) })
	authenticate := func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			runs.authentications.Add(1)
			next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), customerKey{}, r.Header.Get("X-Customer"))))
		})
	}

	limits := httpmw.New(node, httpmw.ContextValue(customerKey{}))
	perAddress := limits.Rule("address", "1000/minute", httpmw.TrustHops(1))
	plan := limits.Rule("plan", "10/second; quota = 10000/month calendar", httpmw.RefundDenied())

	mux := http.NewServeMux()
	mux.Handle("GET /search", search)
	mux.Handle("POST /export", limits.Rule("export", "5/hour").Wrap(export))

	handler := perAddress.Wrap(authenticate(plan.Wrap(mux)))

	return handler
}

// One customer floods three replicas for 12 s, while another one searches twice a second.
func TestProductionStackUnderAFlood(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		s.Net.SetLatency(time.Millisecond)
		var runs stackRuns
		var handlers []http.Handler
		for _, r := range s.Replicas {
			handlers = append(handlers, productionStack(r.Node, &runs))
		}
		send := func(i int, method, path, customer, address string) int {
			w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, nil)
			r.Header.Set("X-Customer", customer)
			r.Header.Set("X-Forwarded-For", address)
			handlers[i%len(handlers)].ServeHTTP(w, r)
			return w.Code
		}

		const rounds = 25
		var requests sync.WaitGroup
		for round := range rounds {
			method, path := "POST", "/export"
			if round%2 == 1 {
				method, path = "GET", "/search"
			}
			for i := range 200 {
				requests.Go(func() { send(i, method, path, "flooder", "203.0.113.7") })
			}
			requests.Go(func() {
				if got := send(round, "GET", "/search", "other", "198.51.100.1"); got != http.StatusOK {
					s.Errorf("round %d: the other customer got %d, want 200", round, got)
				}
			})
			time.Sleep(500 * time.Millisecond)
		}
		requests.Wait()

		// The burst is 1,000, and 12 s refill 200 tokens. The last of them may come just too late.
		if got := runs.authentications.Load() - rounds; got < 1199 || got > 1200 {
			s.Errorf("the flood ran the authentication %d times, want 1,199 or 1,200", got)
		}
		if got := runs.exports.Load(); got != 5 {
			s.Errorf("%d exports ran, want 5", got)
		}
		served := runs.searches.Load() - rounds + runs.exports.Load()
		quota := bucket.MustRule("plan", "quota = 10000/month calendar")
		if used := 10000 - s.Replicas[0].Left(quota, "flooder"); used != served {
			s.Errorf("the flood used %d of its quota, want the %d served requests", used, served)
		}
	})
}
