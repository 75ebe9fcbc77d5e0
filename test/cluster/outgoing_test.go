package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/waittest"
	"github.com/shoal-dev/shoal/outgoing"
	"github.com/shoal-dev/shoal/test/sim"
)

const (
	providerPause = 2 * time.Second
	// inFlight is the longest time from a refusal to the arrival of the last request that was in
	// flight: the refusal travels to a replica, the block to the owner, the last turn to another
	// replica, and its request to the provider.
	inFlight = 4 * sim.Latency
)

// newProvider returns an API with a limit of 20 requests in a second, which asks for a pause with each refusal.
func newProvider() *waittest.Provider {
	return &waittest.Provider{Requests: waittest.TokenBucket(time.Second/20, 20, 0), Latency: sim.Latency, Refuse: func(w http.ResponseWriter, _ time.Time) {
		w.Header().Set("Retry-After", fmt.Sprint(providerPause.Seconds()))
		w.WriteHeader(http.StatusTooManyRequests)
	}}
}

// lateRequests returns, for each request during a pause of its path, the time since the pause began.
func lateRequests(p *waittest.Provider) (late []time.Duration) {
	for _, request := range slices.Concat(p.Accepted.Calls(), p.Refused.Calls()) {
		for _, refused := range p.Refused.Calls() {
			if since := request.Time.Sub(refused.Time); request.Path == refused.Path && since > inFlight && since < providerPause {
				late = append(late, since)
			}
		}
	}
	return late
}

// Three replicas want 60 requests a second from a provider that allows 20. The rule of the replicas
// is as strict as the provider, or too generous. After a refusal only requests that were in flight
// arrive. Each request succeeds, or fails by its deadline. Meanwhile the owner of the key leaves or
// crashes, just before a refusal. Without an owner, each replica knows only its own refusals.
func TestOutgoingRequests(t *testing.T) {
	sim.Long(t)
	for _, tt := range []struct {
		rule    string
		end     func(s *sim.Cluster, owner *sim.Replica)
		minimum int  // of successful requests
		refused bool // by the provider, at least once
		groups  int  // of replicas that pause together
	}{
		{"20/second burst 1", (*sim.Cluster).Leave, 240, false, 1},
		{"100/second", (*sim.Cluster).Leave, 120, true, 1},
		{"100/second", (*sim.Cluster).Kill, 120, true, 3},
	} {
		t.Run(tt.rule, func(t *testing.T) {
			sim.RunReplicas(t, 4, func(s *sim.Cluster) {
				rule, p := bucket.MustRule("provider", tt.rule), newProvider()
				owner, senders := s.Replicas[3], s.Replicas[:3:3]
				key := owner.KeyOf(rule, 0)
				var sent sync.WaitGroup
				var mu sync.Mutex
				succeeded, failed := 0, 0
				send := func(client *http.Client, group int) {
					ctx, cancel := context.WithTimeout(s.Context(), 5*time.Second)
					defer cancel()
					began := time.Now()
					r, _ := http.NewRequestWithContext(ctx, "GET", fmt.Sprint("https://api.example.com/", group), nil)
					w, err := client.Do(r)
					mu.Lock()
					defer mu.Unlock()
					switch {
					case time.Since(began) > 5*time.Second+sim.RequestTimeout:
						t.Errorf("a request returned after %v", time.Since(began))
					case err == nil && w.StatusCode == http.StatusOK:
						succeeded++
					case errors.Is(err, context.DeadlineExceeded), err == nil && w.StatusCode == http.StatusTooManyRequests:
						failed++
					default:
						t.Errorf("response = %v, %v; want 200, 429 or DeadlineExceeded", w, err)
					}
				}
				var clients []*http.Client
				for _, r := range senders {
					clients = append(clients, &http.Client{Transport: &outgoing.Transport{
						Limiter: r, Rule: rule, Base: p, Pause: outgoing.RetryAfter, MaxTries: 5, Key: func(*http.Request) string { return key },
					}})
				}
				for i := range 10 * 20 {
					if i == 6*20 {
						sent.Go(func() { tt.end(s, owner) })
					}
					for j, client := range clients {
						sent.Go(func() { send(client, j%tt.groups) })
					}
					time.Sleep(time.Second / 20)
				}
				sent.Wait()
				if late := lateRequests(p); len(late) > 0 {
					t.Errorf("%d requests during a pause, up to %v after it began", len(late), slices.Max(late))
				}
				if succeeded < tt.minimum || succeeded+failed != 600 || tt.refused != (p.Refused.Len() > 0) {
					t.Errorf("%d requests succeeded, %d failed, and the provider refused %d", succeeded, failed, p.Refused.Len())
				}
			})
		})
	}
}
