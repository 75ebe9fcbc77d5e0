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
		"the switch shadow":     {{Change: "mode shadow"}},
		"the switch off":        {{Change: "mode off"}},
		"overrides of rules":    {{Rule: "pace", Change: "mode shadow"}, {Rule: "abuse", Change: "mode shadow"}},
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
