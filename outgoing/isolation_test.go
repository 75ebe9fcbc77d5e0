package outgoing_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/outgoing"
	"github.com/shoal-dev/shoal/test/sim"
)

// request describes a request that a client makes.
type request struct {
	path, user string
	size       int
}

// send reports whether the request has got a 200 within 10 s.
func (r request) send(ctx context.Context, transport *outgoing.Transport) bool {
	built, _ := http.NewRequestWithContext(ctx, "POST", "https://api.example.com"+r.path, strings.NewReader(strings.Repeat("a", r.size)))
	built.Header.Set("User", r.user)
	w, err := (&http.Client{Transport: transport, Timeout: 10 * time.Second}).Do(built)
	if err != nil {
		return false
	}
	defer w.Body.Close()
	return w.StatusCode == http.StatusOK
}

func userOf(r *http.Request) string { return r.Header.Get("User") }

// One client keeps being refused, in 25 loops at once. The others get their answers, and the
// provider gets few of that client's requests.
func TestRefusedClientPausesOnlyItself(t *testing.T) {
	sim.Long(t)
	for name, tt := range map[string]struct {
		refused    request
		retryAfter string
		group      func(*http.Request) string
	}{
		"a URL with a limit of its own": {refused: request{"/busy", "mallory", 100}, retryAfter: "2"},
		"an oversized prompt":           {refused: request{"/", "mallory", 100_000}},
		"a pause of a minute":           {refused: request{"/", "mallory", 100_000}, retryAfter: "60"},
		"requests that look alike":      {request{"/", "mallory", 100}, "2", userOf},
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				var refusals atomic.Int64
				provider := sender(func(r *http.Request) (*http.Response, error) {
					if userOf(r) == "mallory" {
						refusals.Add(1)
						time.Sleep(50 * time.Millisecond)
						return answering(answer(429, "Retry-After", tt.retryAfter), http.NoBody)(r)
					}
					time.Sleep(time.Second)
					return answering(fine, http.NoBody)(r)
				})
				var transports []*outgoing.Transport
				c := newCallers(s, func(_ *testing.T, node *cluster.Node, _ action) action {
					transport := &outgoing.Transport{
						Limiter: node, Base: provider, Group: tt.group,
						Rule: bucket.MustRule("provider", "20/second burst 1"), Concurrent: bucket.MustRule("calls", "10 concurrent"),
					}
					transports = append(transports, transport)
					return func(ctx context.Context) error {
						if !(request{"/", "alice", 100}).send(ctx, transport) {
							return refusedWith{}
						}
						return nil
					}
				}, nil)
				defer c.running.Wait()
				c.offer(5, 5*time.Second)

				ctx, stop := context.WithCancel(s.Context())
				defer stop()
				for i := range 25 {
					c.running.Go(func() {
						for ; ctx.Err() == nil; time.Sleep(time.Second) {
							tt.refused.send(ctx, transports[i%len(transports)])
						}
					})
				}
				c.offer(5, 65*time.Second) // the first refusal pauses all
				refusals.Store(0)
				answers := c.offer(5, time.Minute)
				s.Logf("%v answers to about 300 calls, and %d refusals", answers, refusals.Load())
				if answers < 285 || refusals.Load() > 5 {
					s.Fail()
				}
			})
		})
	}
}

// A provider that is asked too much refuses all groups in turn. Its pauses must still stop them.
func TestFewGroupsAreIsolated(t *testing.T) {
	withNode(t, func(t *testing.T, node *cluster.Node) {
		var mu sync.Mutex
		var served, refusals int
		var pauseEnd time.Time
		transport := &outgoing.Transport{Limiter: node, Rule: bucket.MustRule("provider", "20/second burst 1"), Group: userOf}
		transport.Base = sender(func(r *http.Request) (*http.Response, error) {
			mu.Lock()
			defer mu.Unlock()
			if served == 10 {
				served, pauseEnd = 0, time.Now().Add(2*time.Second)
			}
			if left := time.Until(pauseEnd); left > 0 {
				refusals++
				return answering(answer(429, "Retry-After-Ms", fmt.Sprint(left.Milliseconds()+1)), http.NoBody)(r)
			}
			served++
			return answering(fine, http.NoBody)(r)
		})
		const pauses = 100
		for i := 0; i < 10*pauses+refusals; i++ {
			request{"/", fmt.Sprint(i % 47), 0}.send(t.Context(), transport)
		}
		if refusals > 2*pauses {
			t.Errorf("%d refusals in %d pauses", refusals, pauses)
		}
	})
}
