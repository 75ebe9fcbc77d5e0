package httpmw_test

import (
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
)

// The tests in this file count how often the code directly behind a limit runs.

// counted adds one to runs for each request that reaches next.
func counted(runs *atomic.Int64, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		runs.Add(1)
		next.ServeHTTP(w, r)
	})
}

// flood starts n requests, one in each interval, and waits for all of them.
func flood(h http.Handler, n int, interval time.Duration) {
	var requests sync.WaitGroup
	for range n {
		requests.Go(func() { send(h, "GET", "/") })
		time.Sleep(interval)
	}
	requests.Wait()
}

// However an inner limit refuses a request, the outer limit has counted it.
func TestOuterLimitProtectsTheAuthentication(t *testing.T) {
	for _, outer := range []string{"100/minute", "100/minute fixed", "100/minute sliding", "100/minute log", "100/month calendar"} {
		for _, inner := range []string{"10/minute", "1/second leaky burst 2", "1 concurrent", "1/hour; penalty 5/hour", "down"} {
			synctest.Test(t, func(t *testing.T) {
				node := newNode(t)
				perUser := httpmw.New(downNode{node}, everybody).Rule("down", "10/minute")
				if inner != "down" {
					perUser = httpmw.New(node, everybody).Rule("user", inner)
				}
				slow := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(time.Second) })
				var runs atomic.Int64
				flood(httpmw.New(node, httpmw.ClientIP()).Rule("address", outer).Wrap(counted(&runs, perUser.Wrap(slow))), 300, time.Microsecond)
				if got := runs.Load(); got != 100 {
					t.Errorf("%s around %s: the authentication ran %d times, want 100", outer, inner, got)
				}
			})
		}
	}
}

func TestQuotaAroundALimitedRoute(t *testing.T) {
	for name, tt := range map[string]struct {
		option        httpmw.Option
		muxRuns, left int64
	}{
		"default":       {httpmw.Cost(1), 100, 0},
		"RefundDenied":  {httpmw.RefundDenied(), 200, 99},
		"OnlyStatus":    {httpmw.OnlyStatus(http.StatusOK), 200, 99},
		"CostAfter":     {httpmw.CostAfter(func(int, http.Header) int64 { return 1 }), 200, 99},
		"CostByHandler": {httpmw.CostByHandler(), 200, 99},
	} {
		synctest.Test(t, func(t *testing.T) {
			node, quota := newNode(t), bucket.MustRule("quota", "100/month calendar")
			limits := httpmw.New(node, everybody, logTo(io.Discard))
			var muxRuns, routeRuns atomic.Int64
			route := limits.Rule("route", "1/hour").Wrap(counted(&routeRuns, silent()))
			flood(limits.With(quota, tt.option).Wrap(counted(&muxRuns, route)), 200, time.Millisecond)
			if muxRuns.Load() != tt.muxRuns || routeRuns.Load() != 1 {
				t.Errorf("%s: the mux ran %d times and the route %d times, want %d and 1", name, muxRuns.Load(), routeRuns.Load(), tt.muxRuns)
			}
			if left := remaining(t, node, quota, "everybody"); left != tt.left {
				t.Errorf("%s: %d tokens are left, want %d", name, left, tt.left)
			}
		})
	}
}

// Overlapping streams reserve 100 tokens each, set their running totals, and end at 90.
func TestReservationHoldsWhileTheHandlerRuns(t *testing.T) {
	for name, begin := range map[string]func(http.ResponseWriter){
		"Write":       func(w http.ResponseWriter) { fmt.Fprint(w, "word") },
		"WriteHeader": func(w http.ResponseWriter) { w.WriteHeader(http.StatusOK) },
		"Flush":       func(w http.ResponseWriter) { w.(http.Flusher).Flush() },
	} {
		synctest.Test(t, func(t *testing.T) {
			stream := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				httpmw.SetCost(r.Context(), 1)
				begin(w)
				time.Sleep(time.Second)
				httpmw.SetCost(r.Context(), 90)
			})
			node, quota := newNode(t), bucket.MustRule("tokens", "1000/month calendar")
			var runs atomic.Int64
			flood(newLimit(node, quota, everybody, httpmw.Cost(100), httpmw.CostByHandler())(counted(&runs, stream)), 200, time.Millisecond)
			if left := remaining(t, node, quota, "everybody"); runs.Load() != 10 || left != 100 {
				t.Errorf("%s: %d streams ran and left %d tokens, want 10 and 100", name, runs.Load(), left)
			}
		})
	}
}

// The README's limit on logins holds under the kill switch, until an override names the rule.
func TestKillSwitchSparesTheLoginRecipe(t *testing.T) {
	for rule, want := range map[string]int64{"": 5, "login": 20} {
		synctest.Test(t, func(t *testing.T) {
			node := newNode(t)
			var runs atomic.Int64
			h := httpmw.New(node, everybody).Rule("login", "5/minute; policy deny", httpmw.OnlyStatus(401)).Wrap(counted(&runs, login))
			if _, err := node.Override(t.Context(), cluster.Override{Rule: rule, AllKeys: true, AllRules: rule == "", Change: "mode off", By: "ann", Until: time.Now().Add(time.Hour)}); err != nil {
				t.Fatal(err)
			}
			flood(h, 20, time.Millisecond)
			if got := runs.Load(); got != want {
				t.Errorf("with rule %q off, %d passwords were checked, want %d", rule, got, want)
			}
		})
	}
}
