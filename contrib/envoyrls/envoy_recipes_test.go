package envoyrls_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	route "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"

	"github.com/shoal-dev/shoal/contrib/envoyrls"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/internal/testutil/size"
)

// runEnvoy calls f in simulated time, with an Envoy that has the guide's filters and one of its
// routes.
func (g guide) runEnvoy(t *testing.T, name string, r *route.Route, rules string, f func(e envoy)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := service(t, newNode(t), ruleSource(t, rules), envoyrls.Options{})
			filters := slices.Insert(slices.Clone(g.manager.HttpFilters), 1, g.costFilters...)
			f(envoy{t, s, filters, r})
			if unmatched := s.Unmatched(); unmatched != (envoyrls.Unmatched{}) {
				t.Errorf("Unmatched() = %+v, want none", unmatched)
			}
		})
	})
}

// answersInAnHour sends one request after the other, and waits for a pause after each refusal.
func (e envoy) answersInAnHour(s stream, pause func(retryAfter time.Duration) time.Duration) (answers int) {
	for end := time.Now().Add(time.Hour); time.Now().Before(end); {
		if response := e.serve(s); isRefusal(response) {
			time.Sleep(pause(retryAfter(response)))
			continue
		}
		answers++
		time.Sleep(time.Second)
	}
	return answers
}

func obey(retryAfter time.Duration) time.Duration { return max(retryAfter, time.Second) }

// A client gets the answers that its limit pays for, whether or not it obeys Retry-After.
func TestGuideChargesLateCosts(t *testing.T) {
	size.Long(t)
	g := readGuide(t)
	clients := map[string]func(time.Duration) time.Duration{
		"obedient":  obey,
		"impatient": func(time.Duration) time.Duration { return 3 * time.Second },
	}
	routes := []struct {
		name    string
		route   *route.Route
		upFront int // the tokens that a request costs when it is admitted
	}{{"descriptor", g.descriptorCostRoute, 0}, {"request", g.requestCostRoute, 1}}
	for _, tt := range []struct{ perMinute, cost int }{{10000, 2000}, {10000, 30000}, {900, 70}, {5, 1}} {
		rules := fmt.Sprintf("rules: {edge/remote_address: 10/second, edge/tenant: %d/minute}", tt.perMinute)
		for _, r := range routes {
			for client, pause := range clients {
				g.runEnvoy(t, fmt.Sprintf("%d of %d/%s/%s", tt.cost, tt.perMinute, r.name, client), r.route, rules, func(e envoy) {
					got := e.answersInAnHour(stream{cost: uint64(tt.cost)}, pause)
					want := 61 * tt.perMinute / (tt.cost + r.upFront) // with the first burst
					if got < want-2 || got > want+1 {
						e.Errorf("%d answers in an hour, want about %d", got, want)
					}
				})
			}
		}
	}
}

func TestGuideChargesTheEstimateAfterAHangUp(t *testing.T) {
	g := readGuide(t)
	g.runEnvoy(t, "2000 of 10000", g.descriptorCostRoute, g.rules, func(e envoy) {
		if got := e.answersInAnHour(stream{hangsUp: true}, obey); got < 300 || got > 306 {
			e.Errorf("%d requests pass in an hour, want about 305", got)
		}
	})
}

// Envoy uses only one list of rate limits, so each route must have the limit by address.
func TestGuideLimitsAddressesOnEachRoute(t *testing.T) {
	g := readGuide(t)
	for name, r := range map[string]*route.Route{"plain": g.plainRoute, "descriptor": g.descriptorCostRoute, "request": g.requestCostRoute} {
		g.runEnvoy(t, name, r, g.rules, func(e envoy) {
			passed := 0
			for range 30 {
				if !isRefusal(e.serve(stream{cost: 2})) {
					passed++
				}
			}
			if passed != 10 {
				e.Errorf("%d of 30 requests pass, want 10", passed)
			}
		})
	}
}

// Envoy also reports a refused request, without a cost. That neither charges a token nor counts as
// a second denial.
func TestMissingLateCostChangesNothing(t *testing.T) {
	for _, limit := range []string{"10/minute fixed", "10/minute log", "10/minute fixed; penalty 3/day fixed"} {
		synctest.Test(t, func(t *testing.T) {
			s := service(t, newNode(t), ruleSource(t, "rules: {d/a: "+limit+"}"), envoyrls.Options{})
			report := request("d", "a=1 shoal_cost=afterwards")
			expect(t, s, report, "OK: OK 10")
			_, err := s.ShouldRateLimit(t.Context(), withHits(11, request("d", "a=1 shoal_cost=afterwards")))
			setup.Must(t, err)
			for range 20 {
				_, err := s.ShouldRateLimit(t.Context(), report)
				setup.Must(t, err)
			}
			time.Sleep(2 * time.Minute)
			expect(t, s, request("d", "a=1"), "OK: OK 9")
		})
	}
}

// Envoy's X-RateLimit headers describe the limit that Retry-After is about.
func TestRefusalShowsTheLimitThatDenied(t *testing.T) {
	const rules = "rules: {d/short: 8/second, d/day: 100/day fixed}"
	for name, tt := range map[string]struct{ usedOfShort, usedOfDay, cost uint32 }{
		"the denied cost leaves more tokens than another limit has": {0, 93, 8},
		"the other limit has just enough":                           {7, 100, 1},
		"both deny":                                                 {8, 100, 1},
	} {
		for _, descriptors := range []string{"short=1, day=1", "day=1, short=1"} {
			t.Run(name+"/"+descriptors, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := service(t, newNode(t), ruleSource(t, rules), envoyrls.Options{Headers: envoyrls.RateLimitHeaders})
					for descriptor, used := range map[string]uint32{"short=1": tt.usedOfShort, "day=1": tt.usedOfDay} {
						_, err := s.ShouldRateLimit(t.Context(), withHits(uint64(used), request("d", descriptor)))
						setup.Must(t, err)
					}
					r := request("d", descriptors)
					r.HitsAddend = tt.cost
					response, err := s.ShouldRateLimit(t.Context(), r)
					setup.Must(t, err)
					if got, want := xRateLimit(response), "0 of 100, reset in 24h0m0s"; got != want {
						t.Errorf("Envoy shows %s, want %s", got, want)
					}
					for _, h := range response.ResponseHeadersToAdd {
						if h.Key == "ratelimit-remaining" && h.Value != "0" {
							t.Errorf("RateLimit-Remaining = %s, want 0", h.Value)
						}
					}
				})
			})
		}
	}
}
