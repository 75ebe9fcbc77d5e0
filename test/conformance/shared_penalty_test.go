package conformance

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/grpcmw"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/test/sim"
)

const (
	abusePenalty = "20/hour fixed"
	paceLimit    = "300/minute"
	workPeriod   = 150 * time.Millisecond // how long the handler runs
)

// penalizedService sends a request of a user through a shared penalty, the rule "pace", and an inner
// rule. isPaced reports whether the response tells the client about the rule "pace".
type penalizedService func(user string) (isServed, isPaced bool)

func penalizedHTTP(node *cluster.Node, penalty, inner string) penalizedService {
	limits := httpmw.New(node, httpmw.Header("X-User"))
	work := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(workPeriod) })
	handler := limits.SharedPenalty("abuse", penalty).Rule("pace", paceLimit).Wrap(limits.Rule("inner", inner).Wrap(work))
	return func(user string) (isServed, isPaced bool) {
		r := httptest.NewRequest("GET", "/", nil)
		r.Header.Set("X-User", user)
		w := record(handler, r)
		return w.Code == http.StatusOK, strings.Contains(w.Header().Get("RateLimit-Policy"), "q=300")
	}
}

// penalizedGRPC has all rules in one interceptor, whereas penalizedHTTP nests them.
func penalizedGRPC(node *cluster.Node, penalty, inner string) penalizedService {
	intercept := grpcmw.New(node, grpcmw.Metadata("x-user")).SharedPenalty("abuse", penalty).Rule("pace", paceLimit).Rule("inner", inner).Unary()
	return func(user string) (isServed, isPaced bool) {
		response := new(stream)
		ctx := metadata.NewIncomingContext(context.Background(), metadata.Pairs("x-user", user))
		ctx = grpc.NewContextWithServerTransportStream(ctx, response)
		_, err := intercept(ctx, nil, &grpc.UnaryServerInfo{FullMethod: response.Method()}, func(context.Context, any) (any, error) {
			time.Sleep(workPeriod)
			return nil, nil
		})
		return err == nil, strings.Contains(fmt.Sprint(response.Get("ratelimit-policy")), "q=300")
	}
}

// runPolitely runs four workers of a user for 20 s, and returns the number of denials. As long as
// the headers show the rule "pace", each worker sends one request a second.
func (send penalizedService) runPolitely(user string) int64 {
	var denials atomic.Int64
	var workers sync.WaitGroup
	for i := range time.Duration(4) {
		workers.Go(func() {
			time.Sleep(i * time.Second / 4)
			for began := time.Now(); time.Since(began) < 20*time.Second; {
				isServed, isPaced := send(user)
				if !isServed {
					denials.Add(1)
				}
				if isPaced || !isServed {
					time.Sleep(time.Second)
				}
			}
		})
	}
	workers.Wait()
	return denials.Load()
}

// flood sends enough requests at once to earn the penalty.
func (send penalizedService) flood(user string) {
	var requests sync.WaitGroup
	for range 50 {
		requests.Go(func() { send(user) })
	}
	requests.Wait()
}

// forEachPenalizedService runs a test for both middlewares, and for each kind of inner rule that the
// kill switch spares.
func forEachPenalizedService(t *testing.T, penalty string, f func(*world, penalizedService)) {
	for name, newService := range map[string]func(*cluster.Node, string, string) penalizedService{"httpmw": penalizedHTTP, "grpcmw": penalizedGRPC} {
		for _, inner := range []string{"2 concurrent", "6/second; policy deny"} {
			t.Run(name+"/"+inner, func(t *testing.T) {
				sim.Run(t, func(c *sim.Cluster) {
					w := &world{T: c.T, node: c.StartAlone().Node}
					f(w, newService(w.node, penalty, inner))
				})
			})
		}
	}
}

// While nothing paces a polite client, it runs into a rule that is still enforced. That must not
// lock it out afterwards. Abuse before and after the operator's action is still penalized.
func TestSuspendedSharedPenaltyIsNotCharged(t *testing.T) {
	for name, overrides := range map[string][]cluster.Override{
		"the switch shadow":     {{AllRules: true, Change: "mode shadow"}},
		"the switch off":        {{AllRules: true, Change: "mode off"}},
		"overrides of rules":    {{Rule: "pace", AllKeys: true, Change: "mode shadow"}, {Rule: "abuse", AllKeys: true, Change: "mode shadow"}},
		"overrides for the key": {{Rule: "pace", Key: "polite", Change: "mode shadow"}, {Rule: "abuse", Key: "polite", Change: "mode shadow"}},
	} {
		t.Run(name, func(t *testing.T) {
			forEachPenalizedService(t, abusePenalty, func(w *world, send penalizedService) {
				send.flood("early abuser")
				if n := send.runPolitely("polite"); n != 0 {
					w.Errorf("%d denials before the action, want 0", n)
				}
				for _, o := range overrides {
					w.override(o)
				}
				if n := send.runPolitely("polite"); n < 20 {
					w.Errorf("%d denials during the action, want enough for the penalty", n)
				}
				time.Sleep(time.Minute) // the overrides end
				send.flood("late abuser")
				if n := send.runPolitely("polite"); n != 0 {
					w.Errorf("%d denials after the action, want 0", n)
				}
				for _, abuser := range []string{"early abuser", "late abuser"} {
					if isServed, _ := send(abuser); isServed {
						w.Errorf("the %s is served, want a penalty", abuser)
					}
				}
			})
		})
	}
}

// A penalty whose own text says "mode shadow" is on trial, and must show whom it would deny.
func TestSharedPenaltyOnTrialIsCharged(t *testing.T) {
	forEachPenalizedService(t, abusePenalty+"; mode shadow", func(w *world, send penalizedService) {
		send.flood("abuser")
		time.Sleep(time.Minute)
		if isServed, _ := send("abuser"); !isServed {
			w.Error("the abuser is denied, want no penalty")
		}
		wouldDeny := func(d cluster.DecisionCount) bool {
			return d.Rule == "abuse" && d.Outcome == cluster.WouldDeny && d.Count > 0
		}
		if decisions := w.node.Metrics().Decisions; !slices.ContainsFunc(decisions, wouldDeny) {
			w.Errorf("Decisions = %+v, want would_deny for the penalty", decisions)
		}
	})
}

// A spike exceeds a limit that all clients share. Afterwards nobody is banned, unless the limit is
// that of a team.
func TestSpikeBansNobody(t *testing.T) {
	sim.Long(t)
	for name, tt := range map[string]struct {
		http []httpmw.Option
		grpc []grpcmw.Option
		bans bool
	}{
		"Const":    {http: []httpmw.Option{httpmw.Const("all")}, grpc: []grpcmw.Option{grpcmw.Const("all")}},
		"PerRoute": {http: []httpmw.Option{httpmw.Const("all"), httpmw.PerRoute()}, grpc: []grpcmw.Option{grpcmw.Const("all"), grpcmw.PerMethod()}},
		"derived":  {http: []httpmw.Option{httpmw.Hashed(httpmw.All(httpmw.Route(), httpmw.Method()))}, grpc: []grpcmw.Option{grpcmw.FirstOf(grpcmw.Method(), grpcmw.Const("all"))}},
		"a team":   {[]httpmw.Option{httpmw.Header("X-Team"), httpmw.PerRoute()}, []grpcmw.Option{grpcmw.All(grpcmw.Const("all"), grpcmw.Metadata("x-team"))}, true},
	} {
		for _, shared := range []string{"100/second", "2 concurrent"} {
			t.Run(name+"/"+shared, func(t *testing.T) {
				sim.Run(t, func(c *sim.Cluster) {
					work := func() { time.Sleep(workPeriod) }
					mux := http.NewServeMux()
					mux.Handle("/", httpmw.New(c.StartAlone().Node, httpmw.Header("X-User")).
						SharedPenalty("abuse", abusePenalty).Rule("shared", shared, tt.http...).Wrap(request{}.handler(work)))
					intercept := grpcmw.New(c.StartAlone().Node, grpcmw.Metadata("x-user")).
						SharedPenalty("abuse", abusePenalty).Rule("shared", shared, tt.grpc...).Unary()
					for frontend, passes := range map[string]func(request) bool{
						"httpmw": func(r request) bool { return record(mux, r.http("/")).Code == http.StatusOK },
						"grpcmw": func(r request) bool {
							_, err := intercept(r.grpc(c.Context(), new(stream)), nil, &grpc.UnaryServerInfo{FullMethod: "/test/Call"}, func(context.Context, any) (any, error) {
								work()
								return nil, nil
							})
							return err == nil
						},
					} {
						if banned := bannedAfterASpike(passes); (banned > 0) != tt.bans {
							c.Errorf("%s: %d customers are banned, want some: %t", frontend, banned, tt.bans)
						}
					}
				})
			})
		}
	}
}

// bannedAfterASpike lets 50 customers send five requests a second each. It returns how many of them
// are still denied after the spike.
func bannedAfterASpike(passes func(request) bool) (banned int) {
	customer := func(i int) request { return by(user, fmt.Sprint(i%50)).and(team, "red") }
	var spike sync.WaitGroup
	for i := range 3000 {
		spike.Go(func() { passes(customer(i)) })
		time.Sleep(4 * time.Millisecond)
	}
	spike.Wait()
	for i := range 50 {
		time.Sleep(time.Second)
		if !passes(customer(i)) {
			banned++
		}
	}
	return banned
}
