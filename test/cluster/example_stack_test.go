package cluster_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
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
type stackRuns struct{ inventedKeys, searches, exports atomic.Int64 }

// productionStack returns the handler that docs/http.md prints.
func productionStack(node bucket.Limiter, runs *stackRuns) http.Handler {
	search := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { runs.searches.Add(1) })
	export := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { runs.exports.Add(1) })
	var known sync.Map
	hasKnownKey := func(r *http.Request) bool {
		_, ok := known.Load(r.Header.Get("X-Customer"))
		return ok
	}
	authenticate := func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			customer := r.Header.Get("X-Customer")
			if strings.HasPrefix(customer, "invented") {
				runs.inventedKeys.Add(1)
				w.WriteHeader(http.StatusUnauthorized)
				return
			}
			known.Store(customer, true)
			next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), customerKey{}, customer)))
		})
	}

	limits := httpmw.New(node, httpmw.ContextValue(customerKey{}))
	perAddress := limits.Rule("address", "1000/minute; slack 100", httpmw.TrustHops(1), httpmw.SkipIf(hasKnownKey))
	plan := limits.Rule("rate", "10/second").Rule("quota", "quota = 10000/month calendar", httpmw.RefundDenied())

	mux := http.NewServeMux()
	mux.Handle("GET /search", search)
	mux.Handle("POST /export", limits.Rule("export", "5/hour").Wrap(export))

	handler := perAddress.Wrap(authenticate(plan.Wrap(mux)))

	return handler
}

// An ordinary request waits only for the owner of its plan, and an export for one more.
func TestProductionStackRoundTrips(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		stack := newStack(s)
		for i, customer := range keysOf(30) {
			for route, most := range map[string]time.Duration{"GET /search": sim.RoundTrip, "POST /export": 2 * sim.RoundTrip} {
				time.Sleep(10 * time.Millisecond)
				began := time.Now()
				if got := stack.send(i, route, customer, i); got != http.StatusOK || time.Since(began) > most {
					s.Fatalf("%s = %d after %v, want 200 within %v", route, got, time.Since(began), most)
				}
			}
		}
	})
}

// Three replicas get a flood of 5,000 requests in 12 s, while another customer searches twice a second
// from one of the flood's addresses.
func TestProductionStackUnderAFlood(t *testing.T) {
	const rounds, perRound = 25, 200
	// An address has a burst of 1,000, and 12 s refill 200 tokens. Its slack can add 100, or hold them back.
	for name, tt := range map[string]struct {
		customer            string
		addresses           int
		leastRuns, mostRuns int64 // of the authentication, with an invented key
	}{
		"one address":    {"flooder", 1, 0, 0},
		"many addresses": {"flooder", rounds * perRound, 0, 0},
		"invented keys":  {"invented", 1, 1100, 1300},
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				s.Net.SetLatency(time.Millisecond)
				stack := newStack(s)
				var requests sync.WaitGroup
				for round := range rounds {
					route := []string{"POST /export", "GET /search"}[round%2]
					for i := round * perRound; i < (round+1)*perRound; i++ {
						requests.Go(func() { stack.send(i, route, tt.customer, i%tt.addresses) })
					}
					requests.Go(func() {
						if got := stack.send(round, "GET /search", "other", 0); got != http.StatusOK {
							s.Errorf("round %d: the other customer got %d, want 200", round, got)
						}
					})
					time.Sleep(500 * time.Millisecond)
				}
				requests.Wait()

				runs := stack.inventedKeys.Load()
				t.Logf("the flood ran the authentication %d times", runs)
				if runs < tt.leastRuns || runs > tt.mostRuns {
					s.Errorf("the flood ran the authentication %d times, want %d to %d", runs, tt.leastRuns, tt.mostRuns)
				}
				if tt.customer == "invented" {
					return
				}
				if got := stack.exports.Load(); got != 5 {
					s.Errorf("%d exports ran, want 5", got)
				}
				served := stack.searches.Load() - rounds + stack.exports.Load()
				quota := bucket.MustRule("quota", "quota = 10000/month calendar")
				if used := 10000 - s.Replicas[0].Left(quota, "flooder"); used != served {
					s.Errorf("the flood used %d of its quota, want the %d served requests", used, served)
				}
			})
		})
	}
}

// stack is the production stack on all replicas of a cluster.
type stack struct {
	stackRuns
	handlers []http.Handler
}

func newStack(s *sim.Cluster) *stack {
	all := new(stack)
	for _, r := range s.Replicas {
		all.handlers = append(all.handlers, productionStack(r.Node, &all.stackRuns))
	}
	return all
}

// send sends a request from the address with a number, and returns the status.
func (s *stack) send(replica int, route, customer string, address int) int {
	method, path, _ := strings.Cut(route, " ")
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, nil)
	r.Header.Set("X-Customer", customer)
	r.Header.Set("X-Forwarded-For", fmt.Sprintf("198.18.%d.%d", address/256, address%256))
	s.handlers[replica%len(s.handlers)].ServeHTTP(w, r)
	return w.Code
}
