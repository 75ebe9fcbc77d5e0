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
	"github.com/shoal-dev/shoal/outgoing"
	"github.com/shoal-dev/shoal/test/sim"
)

// provider is an http.RoundTripper that stands for an API with a limit of 20 requests in a second.
// All further requests are refused with Retry-After: 2.
type provider struct {
	mu      sync.Mutex
	full    time.Time              // when the provider can take 20 requests at once
	refused map[string][]time.Time // by the path of the request
	late    []time.Duration        // for each request during a pause: the time since the pause began
}

const (
	providerPause = 2 * time.Second
	// inFlight is the longest time from a refusal to the arrival of the last request that was in
	// flight: the refusal travels to a replica, the block to the owner, the last turn to another
	// replica, and its request to the provider.
	inFlight = 4 * sim.Latency
)

func (p *provider) RoundTrip(r *http.Request) (*http.Response, error) {
	time.Sleep(sim.Latency)
	w := p.answer(r.URL.Path, time.Now())
	time.Sleep(sim.Latency)
	return w, r.Context().Err()
}

func (p *provider) answer(path string, now time.Time) *http.Response {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, refused := range p.refused[path] {
		if since := now.Sub(refused); since > inFlight && since < providerPause {
			p.late = append(p.late, since)
		}
	}
	w := &http.Response{Status: "200 OK", StatusCode: http.StatusOK, Header: http.Header{}, Body: http.NoBody}
	if p.full.Before(now) {
		p.full = now
	}
	if p.full.Sub(now) > time.Second*19/20 {
		p.refused[path] = append(p.refused[path], now)
		w.Status, w.StatusCode = "429 Too Many Requests", http.StatusTooManyRequests
		w.Header.Set("Retry-After", "2")
		return w
	}
	p.full = p.full.Add(time.Second / 20)
	return w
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
				rule, p := bucket.MustRule("provider", tt.rule), &provider{refused: map[string][]time.Time{}}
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
				if len(p.late) > 0 {
					t.Errorf("%d requests during a pause, up to %v after it began", len(p.late), slices.Max(p.late))
				}
				if succeeded < tt.minimum || succeeded+failed != 600 || tt.refused != (len(p.refused) > 0) {
					t.Errorf("%d requests succeeded, %d failed, and the provider refused %d groups", succeeded, failed, len(p.refused))
				}
			})
		})
	}
}
