package cluster_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/waittest"
	"github.com/shoal-dev/shoal/outgoing"
	"github.com/shoal-dev/shoal/test/sim"
)

// modelAccount is an account at a provider that limits both tokens and requests.
type modelAccount struct {
	tokens, requests *bucket.Rule
	calls            sync.WaitGroup
	waittest.Provider
}

const modelHost = "model"

func newModelAccount(tokens, requests string) *modelAccount {
	return &modelAccount{tokens: bucket.MustRule("tokens", tokens), requests: bucket.MustRule("requests", requests)}
}

// call begins a call, which may be refused.
func (a *modelAccount) call(r *sim.Replica, cost int64, maxWait time.Duration) {
	t := &outgoing.Transport{Limiter: r, Rule: a.tokens, Requests: a.requests, Base: a, MaxWait: maxWait, Cost: func(*http.Request) int64 { return cost }}
	t.Concurrent = bucket.MustRule("calls", "1000 concurrent; mode off") // so that all calls compete
	a.calls.Go(func() { _, _ = t.RoundTrip(httptest.NewRequest("GET", "http://"+modelHost, nil)) })
}

// Of a batch that exceeds both rules, only the calls that are sent stay charged, whichever rule is
// scarcer.
func TestRefusedOutgoingCallsCostNothing(t *testing.T) {
	sim.Long(t)
	for _, algorithm := range []string{"", " fixed", " sliding", " log"} {
		for _, calls := range []struct{ byTokens, byRequests int }{{100, 10}, {10, 100}} {
			for _, maxWait := range []time.Duration{5 * time.Second, 8 * time.Second} {
				t.Run(fmt.Sprint(algorithm, calls, maxWait), func(t *testing.T) {
					sim.RunReplicas(t, 2, func(s *sim.Cluster) {
						const cost = 10
						a := newModelAccount(fmt.Sprint(cost*calls.byTokens, "/minute", algorithm), fmt.Sprint(calls.byRequests, "/minute", algorithm))
						worker := s.Start(1, asksOnly)[0] // so all calls look before any is charged
						s.Settle()
						for range 150 {
							a.call(worker, cost, maxWait)
						}
						a.calls.Wait()
						tokens, requests := a.tokens.Capacity()-worker.Left(a.tokens, modelHost), a.requests.Capacity()-worker.Left(a.requests, modelHost)
						if sent := int64(a.Accepted.Len()); sent < 10 || tokens > cost*sent || requests > sent {
							s.Errorf("%d calls were sent, and have used %d tokens and %d requests", sent, tokens, requests)
						}
					})
				})
			}
		}
	}
}

// Two models share the tokens. One has no requests left, and keeps trying.
func TestRefusedOutgoingCallsTakeNoTurns(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		usedUp, other := newModelAccount("10/second", "1/day"), &modelAccount{}
		other.tokens = usedUp.tokens
		s.Any().MustTake(usedUp.requests, modelHost, 1)
		const calls = 20
		for range calls {
			other.call(s.Any(), 10, 5*time.Second)
			for range 4 {
				usedUp.call(s.Any(), 10, 5*time.Second)
				time.Sleep(260 * time.Millisecond)
			}
		}
		usedUp.calls.Wait()
		other.calls.Wait()
		if other.Accepted.Len() != calls {
			s.Errorf("%d of %d calls were sent", other.Accepted.Len(), calls)
		}
	})
}

func TestRefusedOutgoingCallsInAnOutage(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		a := newModelAccount("1000/month fixed", "1/day")
		worker := s.Start(1, asksOnly)
		s.Settle()
		worker[0].MustTake(a.requests, modelHost, 1)
		worker[0].MustTake(a.requests, modelHost, 1)
		s.Net.Partition(sim.Hosts(worker), sim.Hosts(s.Others(worker...)))
		for range 20 {
			a.call(worker[0], 10, 2*time.Second)
			time.Sleep(200 * time.Millisecond)
		}
		a.calls.Wait()
		s.Calm()
		s.Settle()
		time.Sleep(2 * time.Second) // for the reports
		if left := s.Any().Left(a.tokens, modelHost); a.Accepted.Len() > 0 || left != 1000 {
			s.Errorf("%d calls were sent, and %d of 1000 tokens are left", a.Accepted.Len(), left)
		}
	})
}

// Cheap calls wait as requests first. They keep their pace if a costly call takes all tokens
// meanwhile.
func TestOutgoingPaceWithMixedCosts(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		a := newModelAccount("1000/second", "10/second burst 1")
		for range 20 {
			a.call(s.Any(), 1, time.Minute)
		}
		time.Sleep(250 * time.Millisecond)
		a.call(s.Any(), 1000, time.Minute)
		a.call(s.Any(), 1000, time.Minute)
		a.calls.Wait()
		if sent, most := a.Accepted.Len(), a.Accepted.MostWithin(95*time.Millisecond); sent != 22 || most > 1 {
			s.Errorf("%d calls were sent, up to %d within 95 ms; want 22, and 1", sent, most)
		}
	})
}
