package conformance

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/middleware/ratelimitfields"
)

// rulesWithDebts returns each kind of rule that can have a debt. The smallest limit of each has 10 tokens.
func rulesWithDebts() (texts []string) {
	for _, limits := range []string{
		"10/hour", "10/hour fixed", "10/hour fixed aligned", "10/hour sliding", "10/day calendar", "10/month calendar",
		"10/hour; 20/day calendar", "10/minute fixed; 12/hour", "10/hour sliding; 15 per 3 hours fixed",
	} {
		texts = append(texts, limits, limits+"; low priority 30%")
	}
	return texts
}

// Seeded costs overdraw a limit by up to three times its size. After each response without tokens, the
// client sleeps as the headers say. They must name the second at which the node has a token again.
func TestObedientClientIsOnTimeAfterADebt(t *testing.T) {
	gin.SetMode(gin.ReleaseMode)
	for _, frontend := range []string{"httpmw", "gin", "Fiber", "grpcmw"} {
		for seed, text := range rulesWithDebts() {
			t.Run(frontend+"/"+text, func(t *testing.T) {
				scenario{rules: "rules: {site/user: " + text + "}", run: func(w *world) {
					random := rand.New(rand.NewPCG(uint64(seed), 0))
					for _, cost := range []int64{20, 11, 30, 2 + random.Int64N(39), 2 + random.Int64N(39), 2 + random.Int64N(39)} {
						r := ann.costingAfterwards(cost)
						a, err := w.frontend(w, r, func() { time.Sleep(time.Duration(random.Int64N(int64(time.Minute)))) })
						if err != nil || a.isDenied {
							w.Fatalf("a request that costs %d: got %+v, %v; want an admission", cost, a, err)
						}
						if strings.Contains(a.limits, ";r=0") {
							w.sleepOrReset(w.expectOnTime(a))
						}
					}
				}}.runAgainst(t, frontend)
			})
		}
	}
}

// The same holds for the denials that follow a debt, in every frontend.
func TestDeniedClientIsOnTimeAfterADebt(t *testing.T) {
	gin.SetMode(gin.ReleaseMode)
	for _, frontend := range slices.Sorted(maps.Keys(frontends)) {
		for _, text := range rulesWithDebts() {
			t.Run(frontend+"/"+text, func(t *testing.T) {
				scenario{rules: "rules: {site/user: " + text + "}", run: func(w *world) {
					for _, cost := range []int64{20, 11, 25} {
						_, err := w.node.Adjust(w.Context(), w.ruleOfAnn(), "ann", cost)
						w.must(err)
						a, err := w.frontend(w, ann, func() {})
						if err != nil || !a.isDenied {
							w.Fatalf("after a charge of %d: got %+v, %v; want a denial", cost, a, err)
						}
						w.sleepOrReset(w.expectOnTime(a))
						w.expect(ann, "ok")
					}
				}}.runAgainst(t, frontend)
			})
		}
	}
}

// expectOnTime compares each time in an answer with the node's wait for Ann's next token, and returns
// that wait in whole seconds.
func (w *world) expectOnTime(a answer) time.Duration {
	w.Helper()
	next, err := w.node.Peek(w.Context(), w.ruleOfAnn(), "ann", 1)
	w.must(err)
	seconds := func(d time.Duration) string { return fmt.Sprint(ratelimitfields.RoundUp(d, time.Second)) }
	wait := seconds(next.RetryAfter)
	if a.limits != "" && !strings.HasSuffix(a.limits, ";t="+wait) {
		w.Errorf("RateLimit = %s, want t=%s", a.limits, wait)
	}
	if a.isDenied && a.retryAfter != wait {
		w.Errorf("Retry-After = %s, want %s", a.retryAfter, wait)
	}
	// A client that sleeps until a token bucket is full loses no token.
	isWhenFull := next.Limit.Algorithm == bucket.TokenBucket && a.reset == seconds(next.ResetAfter)
	if a.reset != "" && a.reset != wait && !isWhenFull {
		w.Errorf("the reset of %v is in %s s, want %s", next.Limit, a.reset, wait)
	}
	return time.Duration(ratelimitfields.RoundUp(next.RetryAfter, time.Second)) * time.Second
}

// sleepOrReset sleeps for wait. It resets Ann's key instead of simulating days, which would be slow.
func (w *world) sleepOrReset(wait time.Duration) {
	if wait > 12*time.Hour {
		w.must(w.node.Reset(w.Context(), w.ruleOfAnn(), "ann"))
		return
	}
	time.Sleep(wait)
}

// Under a leaky bucket, t is the first moment at which a request passes without waiting in the queue.
func TestObedientClientDoesNotQueueAfterADebt(t *testing.T) {
	scenario{rules: "rules: {site/user: 1/minute leaky burst 3}", run: func(w *world) {
		w.expectMoreIn(ann.costingAfterwards(5), "300")
		time.Sleep(299 * time.Second)
		w.expect(ann, "ok+1s")
	}}.runAgainst(t, "httpmw")
}

// The headers of an admission describe a limit, even if the key was blocked while the handler ran.
func TestBlockDoesNotShowAsADebt(t *testing.T) {
	scenario{rules: "rules: {site/user: 2/hour fixed}", run: func(w *world) {
		a, err := w.frontend(w, ann.costingAfterwards(3), func() { w.must(w.node.Block(w.Context(), w.ruleOfAnn(), "ann", 9*time.Hour)) })
		if err != nil || !strings.HasSuffix(a.limits, ";r=0;t=3600") {
			w.Errorf("got %+v, %v; want t=3600", a, err)
		}
	}}.runAgainst(t, "httpmw")
}

// A handler that settles by itself has only the decision of Settle for its headers.
func TestSetHeadersAfterADebt(t *testing.T) {
	for _, tt := range []struct {
		limit string
		cost  int64
		want  time.Duration
	}{
		{"10/hour fixed", 10, time.Hour},
		{"10/hour fixed", 11, time.Hour},
		{"10/hour fixed", 21, 2 * time.Hour},
		{"10/month calendar", 10, 31 * bucket.Day},
		{"10/month calendar", 11, 31 * bucket.Day},
		{"10/month calendar", 21, (31 + 29) * bucket.Day},
	} {
		t.Run(fmt.Sprint(tt.limit, "/", tt.cost), func(t *testing.T) {
			scenario{rules: "rules: {site/user: " + tt.limit + "}", run: func(w *world) {
				d, err := w.node.Adjust(w.Context(), w.ruleOfAnn(), "ann", tt.cost)
				w.must(err)
				h, want := http.Header{}, fmt.Sprint(int64(tt.want.Seconds()))
				httpmw.Responses{Draft: httpmw.Draft6}.SetHeaders(h, w.ruleOfAnn(), d)
				httpmw.SetHeaders(h, w.ruleOfAnn(), d)
				if limits, reset := h.Get("RateLimit"), h.Get("RateLimit-Reset"); !strings.HasSuffix(limits, ";t="+want) || reset != want {
					w.Errorf("%d tokens under %s: RateLimit = %s, RateLimit-Reset = %s; want %s s", tt.cost, tt.limit, limits, reset, want)
				}
			}}.runAgainst(t, "httpmw")
		})
	}
}
