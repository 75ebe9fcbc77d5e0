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

// One client keeps being refused, in some loops at once. The others get their answers, and the
// provider gets few repetitions of a refused request.
func TestRefusedClientPausesOnlyItself(t *testing.T) {
	sim.Long(t)
	always := func(path string, size int) func(int) request {
		return func(int) request { return request{path, "mallory", size} }
	}
	newURL := func(n int) request { return request{fmt.Sprint("/busy/", n), "mallory", 100} }
	for name, tt := range map[string]struct {
		refused      func(n int) request
		loops        int
		retryAfter   string
		group        func(*http.Request) string
		mostRefusals int64
	}{
		"a URL with a limit of its own": {always("/busy", 100), 25, "2", nil, 5},
		"an oversized prompt":           {always("/", 100_000), 25, "", nil, 5},
		"a pause of a minute":           {always("/", 100_000), 25, "60", nil, 5},
		"a new URL each time":           {newURL, 1, "30", nil, 60},
		"many new URLs of one user":     {newURL, 25, "30", userOf, 5},
		"requests that look alike":      {always("/", 100), 25, "2", userOf, 5},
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
				for i := range tt.loops {
					c.running.Go(func() {
						for n := 0; ctx.Err() == nil; n++ {
							tt.refused(n).send(ctx, transports[(i+n)%len(transports)])
							time.Sleep(time.Second)
						}
					})
				}
				c.offer(5, 65*time.Second) // the first refusal pauses all
				refusals.Store(0)
				answers := c.offer(5, time.Minute)
				s.Logf("%v answers to about 300 calls, and %d refusals", answers, refusals.Load())
				if answers < 285 || refusals.Load() > tt.mostRefusals {
					s.Fail()
				}
			})
		})
	}
}

// A provider bans everybody for 20 s after 100 requests, and begins the ban again at each request
// during it. However the requests are grouped, they must pause together, or the ban would never end.
func TestProviderThatRefusesAllPausesAll(t *testing.T) {
	const banTime, bans = 20 * time.Second, 12
	for _, groups := range []int{1, 2, 4, 1000} {
		withNode(t, func(t *testing.T, node *cluster.Node) {
			var mu sync.Mutex
			var served, refusals int
			var banEnd time.Time
			transport := &outgoing.Transport{Limiter: node, Rule: bucket.MustRule("provider", "20/second burst 1"), Group: userOf}
			transport.Base = sender(func(r *http.Request) (*http.Response, error) {
				mu.Lock()
				defer mu.Unlock()
				if isUsedUp := served%100 == 99; isUsedUp || time.Now().Before(banEnd) {
					served, refusals, banEnd = served+1-(served+1)%100, refusals+1, time.Now().Add(banTime)
					return answering(answer(429, "Retry-After", "20"), http.NoBody)(r)
				}
				served++
				return answering(fine, http.NoBody)(r)
			})
			var calls sync.WaitGroup
			for i := range 8 * bans * 30 { // a ban and the requests before it take about 30 s
				calls.Go(func() { request{"/", fmt.Sprint(i % groups), 0}.send(t.Context(), transport) })
				time.Sleep(time.Second / 8)
			}
			calls.Wait()
			t.Logf("%d groups: %d answers, %d refusals", groups, served, refusals)
			if served < 100*bans*3/4 || refusals > 30 {
				t.Fail()
			}
		})
	}
}
