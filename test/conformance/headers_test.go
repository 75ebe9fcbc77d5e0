package conformance

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/grpcmw"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/test/sim"
)

// expectMoreIn sends a request, and compares the seconds until more tokens come in its RateLimit field.
func (w *world) expectMoreIn(r request, seconds string) {
	w.Helper()
	a, err := w.frontend(w, r, func() { time.Sleep(r.takes) })
	if err != nil || a.isDenied || !strings.HasSuffix(a.limits, ";t="+seconds) {
		w.Errorf("%+v: got %+v, %v; want an admission with t=%s", r, a, err, seconds)
	}
}

// The time in the headers counts from the response, however long ago the request was decided.
func TestHeadersAreOnTime(t *testing.T) {
	for _, tt := range []struct {
		limit   string
		request request
		want    string
	}{
		{"1000/day calendar", ann.taking(30 * time.Second), "86370"},
		{"1000/day calendar", ann.taking(30 * time.Second).costingAfterwards(1), "86370"},
		{"1000/day calendar", ann.taking(30 * time.Second).costingAfterwards(5), "86370"}, // settled after the work
		{"6/minute burst 1", ann.taking(8 * time.Second), "2"},
		{"6/minute", ann.taking(8 * time.Second).costing(3), "2"},
		{"6/minute", ann.taking(15 * time.Second).costing(3), "1"}, // the token is back
	} {
		for _, frontend := range []string{"httpmw", "gin", "Fiber", "grpcmw"} {
			t.Run(frontend+"/"+tt.limit, func(t *testing.T) {
				s := scenario{rules: "rules: {site/user: " + tt.limit + "}", run: func(w *world) { w.expectMoreIn(tt.request, tt.want) }}
				s.runAgainst(t, frontend)
			})
		}
	}
}

func TestHeadersAreOnTimeAfterAQueue(t *testing.T) {
	for _, frontend := range []string{"httpmw", "gin", "Fiber", "grpcmw", "auth"} {
		t.Run(frontend, func(t *testing.T) {
			scenario{rules: "rules: {site/user: 1/minute leaky burst 3}", run: func(w *world) {
				w.expectMoreIn(ann, "60")
				w.expectMoreIn(ann, "60") // after a minute in the queue
			}}.runAgainst(t, frontend)
		})
	}
}

func TestFieldsAreOnTimeAfterWait(t *testing.T) {
	sim.Run(t, func(c *sim.Cluster) {
		intercept := grpcmw.New(c.StartAlone().Node, grpcmw.Metadata("x-user")).Rule("api", "1/minute", grpcmw.Wait()).Unary()
		for range 2 {
			response := new(stream)
			_, err := intercept(ann.grpc(c.Context(), response), nil, &grpc.UnaryServerInfo{}, func(context.Context, any) (any, error) { return nil, nil })
			if got := response.Get("ratelimit"); err != nil || !strings.HasSuffix(got[0], ";t=60") {
				c.Errorf("ratelimit = %q, %v; want t=60", got, err)
			}
		}
	})
}

// Each form of the headers names the same moment.
func TestResetHeadersAreOnTime(t *testing.T) {
	sim.Run(t, func(c *sim.Cluster) {
		responses := httpmw.Responses{Draft: httpmw.Draft6, X: httpmw.XRateLimit()}
		limits := httpmw.New(c.StartAlone().Node, httpmw.Header("X-User"), responses).Rule("api", "1000/day calendar")
		h := record(limits.Wrap(ann.handler(func() { time.Sleep(30 * time.Second) })), ann.http("/")).Header()
		const nextMidnight = "946771200" // 2 January 2000
		if delta, unix := h.Get("RateLimit-Reset"), h.Get("X-RateLimit-Reset"); delta != "86370" || unix != nextMidnight {
			c.Errorf("RateLimit-Reset = %s and X-RateLimit-Reset = %s, want 86370 and %s", delta, unix, nextMidnight)
		}
	})
}

// A login queues for 5 s behind one that holds the only token, and is then denied.
func TestRetryAfterIsOnTimeAfterAQueue(t *testing.T) {
	sim.Run(t, func(c *sim.Cluster) {
		limits := httpmw.New(c.StartAlone().Node, httpmw.Header("X-User")).Rule("login", "1/minute", httpmw.OnlyStatus(http.StatusUnauthorized))
		login := limits.Wrap(ann.handler(func() { time.Sleep(10 * time.Second) }))
		var running sync.WaitGroup
		defer running.Wait()
		running.Go(func() { record(login, ann.http("/")) })
		time.Sleep(time.Second)
		if a, err := answerOf(record(login, ann.http("/"))); err != nil || a.retryAfter != "54" || !strings.HasSuffix(a.limits, ";t=54") {
			c.Errorf("got %+v, %v; want a denial for 54 s", a, err)
		}
	})
}

// A client that waits as the headers say is never refused, and gets all that the limit allows.
func TestObedientClientGetsItsLimit(t *testing.T) {
	for _, frontend := range []string{"httpmw", "grpcmw"} {
		t.Run(frontend, func(t *testing.T) {
			scenario{rules: "rules: {site/user: 6/minute burst 1}", run: func(w *world) {
				sent := 0
				for end := time.Now().Add(2 * time.Hour); time.Now().Before(end); sent++ {
					a, err := w.frontend(w, ann, func() { time.Sleep(8 * time.Second) })
					_, seconds, _ := strings.Cut(a.limits, ";t=")
					wait, _ := time.ParseDuration(seconds + "s")
					if err != nil || a.isDenied {
						w.Fatalf("request %d: %+v, %v; want an admission", sent, a, err)
					}
					time.Sleep(wait)
				}
				if sent != 720 {
					w.Errorf("%d requests in two hours, want 720", sent)
				}
			}}.runAgainst(t, frontend)
		})
	}
}

// At low priority, r counts down to 0 in a replica's local share too, which holds only a part of the reserve.
func TestHeadersCountDownALocalShare(t *testing.T) {
	sim.RunReplicas(t, 3, func(c *sim.Cluster) {
		rule, others := bucket.MustRule("api", "90/day; low priority 40%"), slices.Clone(c.Replicas[1:])
		handler := httpmw.New(c.Replicas[0].Node, httpmw.Header("X-User")).With(rule).Wrap(ann.handler(func() {}))
		key := ""
		for i := 0; key == "" || c.Replicas[0].Locate(rule, key).Standby == c.Replicas[0].Name(); i++ {
			key = others[0].KeyOf(rule, i)
		}
		c.Crash(others[0])
		c.Crash(others[1])
		for want := 17; want >= -1; want-- {
			a, err := answerOf(record(handler, by(user, key).http("/")))
			if err != nil || a.isDenied != (want < 0) || !strings.Contains(a.limits, fmt.Sprintf(";r=%d;", max(0, want))) {
				c.Fatalf("got %+v, %v; want r=%d", a, err, want)
			}
		}
	})
}

// A refund that waits for a silent owner reads no bucket, so r stays that of the admission.
func TestHeadersOutlastAQueuedRefund(t *testing.T) {
	sim.RunReplicas(t, 3, func(c *sim.Cluster) {
		rule, owner := bucket.MustRule("login", "90/day"), c.Replicas[1]
		limits := httpmw.New(c.Replicas[0].Node, httpmw.Header("X-User")).With(rule, httpmw.OnlyStatus(http.StatusUnauthorized))
		login := by(user, owner.KeyOf(rule, 0)).http("/")
		c.Crash(owner)
		if a, err := answerOf(record(limits.Wrap(ann.handler(func() {})), login)); err != nil || !strings.Contains(a.limits, ";r=89;") {
			c.Errorf("got %+v, %v; want r=89", a, err)
		}
	})
}

// A login of low priority that queues behind running ones isn't denied again at each look at the reserve.
func TestQueuedLoginIsDeniedOnce(t *testing.T) {
	sim.Run(t, func(c *sim.Cluster) {
		s := trial{world: world{node: c.StartAlone().Node}}
		limits := httpmw.New(s.node, httpmw.Header("X-User")).Rule("login", "5/hour; low priority 20%", httpmw.OnlyStatus(http.StatusUnauthorized))
		login := limits.Wrap(ann.handler(func() { time.Sleep(10 * time.Second) }))
		var running sync.WaitGroup
		for range 5 {
			running.Go(func() { record(login, ann.http("/")) })
		}
		running.Wait()
		if got := s.decisionCounts()[[2]string{"login", "denied"}]; got != 1 {
			c.Errorf("%d denials, want 1", got)
		}
	})
}
