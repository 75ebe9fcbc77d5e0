package httpmw_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
)

// login answers 401 if the password is wrong.
var login = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Password") != "right" {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	fmt.Fprintln(w, "welcome")
})

func TestOnlyStatus(t *testing.T) {
	for _, text := range []string{"2/minute", "2/minute fixed", "2/minute sliding", "2/minute log"} {
		synctest.Test(t, func(t *testing.T) {
			h := newLimit(newNode(t), bucket.MustRule("rule", text), everybody, httpmw.OnlyStatus(http.StatusUnauthorized))(login)
			for i, x := range []struct {
				password string
				status   int
				limit    string
			}{
				{"right", 200, "r=2;t=0"}, {"right", 200, "r=2;t=0"}, {"right", 200, "r=2;t=0"},
				{"wrong", 401, "r=1;t="}, {"right", 200, "r=1;t="}, {"wrong", 401, "r=0;t="}, {"right", 429, "r=0;t="},
			} {
				w := send(h, "POST", "/", "Password", x.password)
				if w.Code != x.status || !strings.Contains(w.Header().Get("RateLimit"), x.limit) {
					t.Errorf("%s: request %d, %s: got %d %v", text, i, x.password, w.Code, w.Header())
				}
			}
			time.Sleep(2 * time.Minute)
			if w := send(h, "POST", "/", "Password", "right"); w.Code != 200 {
				t.Errorf("%s: two minutes later: %d", text, w.Code)
			}
		})
	}
}

// Under a leaky bucket, a refunded request leaves the queue.
func TestOnlyStatusInAQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newLimit(newNode(t), bucket.MustRule("rule", "1/minute leaky"), everybody, httpmw.OnlyStatus(http.StatusUnauthorized))(login)
		start := time.Now()
		for i := range 5 {
			if w := send(h, "POST", "/", "Password", "right"); w.Code != 200 || time.Since(start) != 0 {
				t.Errorf("request %d: got %d after %v", i, w.Code, time.Since(start))
			}
		}
	})
}

// A refunded request has the same headers as the next request without a cost.
func TestHeadersAfterARefund(t *testing.T) {
	for _, text := range []string{"10/minute", "10/minute fixed", "10/minute sliding", "10/minute log", "10/minute; 20/hour", "3 per 7 seconds burst 20"} {
		for used := range int64(4) {
			synctest.Test(t, func(t *testing.T) { checkRefund(t, text, used) })
		}
	}
}

func checkRefund(t *testing.T, text string, used int64) {
	node, rule := newNode(t), bucket.MustRule("rule", text)
	if _, err := node.Take(t.Context(), rule, "everybody", used); err != nil {
		t.Fatal(err)
	}
	free := newLimit(node, rule, everybody, httpmw.Cost(0))(silent())
	refunded := newLimit(node, rule, everybody, httpmw.Cost(3), httpmw.OnlyStatus(http.StatusUnauthorized))(silent())
	before := send(free, "GET", "/").Header().Get("RateLimit")
	during := send(refunded, "GET", "/").Header().Get("RateLimit")
	after := send(free, "GET", "/").Header().Get("RateLimit")
	if before != after {
		t.Errorf("%s, %d used: before %s, after %s", text, used, before, after)
	}
	if strings.Contains(text, "sliding") { // the middleware can't compute the time
		during, _, _ = strings.Cut(during, ";t=")
		after, _, _ = strings.Cut(after, ";t=")
	}
	if during != after {
		t.Errorf("%s, %d used: during the request %s, after %s", text, used, during, after)
	}
}

// Parallel requests can't make more guesses than the limit allows.
func TestOnlyStatusWithParallelRequests(t *testing.T) {
	rule := bucket.MustRule("rule", "5/hour")
	node := newNode(t)
	var guesses atomic.Int64
	h := newLimit(node, rule, everybody, httpmw.OnlyStatus(http.StatusUnauthorized))(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		guesses.Add(1)
		login(w, r)
	}))
	var all sync.WaitGroup
	for range 50 {
		all.Go(func() { send(h, "POST", "/", "Password", "wrong") })
	}
	all.Wait()
	if n, left := guesses.Load(), remaining(t, node, rule, "everybody"); n != 5 || left != 0 {
		t.Errorf("%d guesses, and %d tokens are left", n, left)
	}
}

// brokenRefunds is a node whose refunds are lost.
type brokenRefunds struct{ *cluster.Node }

func (brokenRefunds) Settle(context.Context, *bucket.Rule, string, bucket.Receipt, int64) (bucket.Decision, error) {
	return bucket.Decision{}, errDown
}

// After a lost refund the token is still charged, and the headers say so.
func TestLostRefund(t *testing.T) {
	h := newLimit(brokenRefunds{newNode(t)}, bucket.MustRule("rule", "5/minute"), everybody, httpmw.OnlyStatus(http.StatusUnauthorized))(silent())
	if w := send(h, "GET", "/"); w.Code != 200 || w.Header().Get("RateLimit") != `"5 per 1 minute";r=4;t=12` {
		t.Errorf("got %d %v", w.Code, w.Header())
	}
}

// In the mode Off there is no charge to refund.
func TestOnlyStatusByMode(t *testing.T) {
	rule := bucket.MustRule("rule", "1/minute")
	node := newNode(t)
	h := newLimit(node, rule, everybody, httpmw.OnlyStatus(http.StatusUnauthorized))(silent())
	for _, mode := range []bucket.Mode{bucket.Off, bucket.Shadow, bucket.Enforce} {
		if err := rule.SetMode(mode); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			w := send(h, "GET", "/")
			if w.Code != 200 || (w.Header().Get("RateLimit") == "") != (mode == bucket.Off) {
				t.Errorf("%v: got %d %v", mode, w.Code, w.Header())
			}
		}
	}
	if left := remaining(t, node, rule, "everybody"); left != 1 {
		t.Errorf("%d tokens are left", left)
	}
}

// Each user and each address has a limit on failed logins, and successful logins are free, however
// many clients log in one after another.
func TestLoginsOfUsersAndAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failed := httpmw.OnlyStatus(http.StatusUnauthorized)
		var guesses atomic.Int64
		h := httpmw.New(newNode(t), userKey).Limit("user", "3/minute", failed).Limit("address", "5/minute", addressKey, failed).Limit("slots", "20 concurrent", httpmw.Const("all")).Wrap(
			http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get("Password") == "wrong" {
					guesses.Add(1)
				}
				login(w, r)
			}))
		try := func(user, password string) int {
			return send(h, "POST", "/", "X-User", user, "X-Address", "a", "Password", password).Code
		}
		for i := range 20 {
			if code := try("alice", "right"); code != 200 {
				t.Fatalf("login %d: %d", i, code)
			}
		}
		var all sync.WaitGroup
		for i := range 20 {
			all.Go(func() { try(fmt.Sprint("user ", i%2), "wrong") })
		}
		all.Wait()
		for i := 0; try("user 0", "wrong") == 401 || try("user 1", "wrong") == 401; i++ { // uses up the refunds of denials
			if i == 10 {
				t.Fatal("the guesses don't end")
			}
		}
		if n := guesses.Load(); n != 5 {
			t.Errorf("%d guesses from one address", n)
		}
		time.Sleep(time.Minute)
		if code := try("user 0", "right"); code != 200 {
			t.Errorf("a minute later: %d", code)
		}
	})
}

// A denied request waits for the responses to others, which may bring tokens back, for 5 seconds at most.
func TestDeniedRequestsWaitForResponses(t *testing.T) {
	for name, x := range map[string]struct {
		runs     time.Duration // of the first request
		response int           // to the first request
		hangUp   time.Duration // of the second request, or 0
		status   int           // of the second request
		waited   time.Duration
	}{
		"a success":             {95 * time.Millisecond, 200, 0, 200, 100 * time.Millisecond},
		"a failure":             {95 * time.Millisecond, 401, 0, 429, 100 * time.Millisecond},
		"a slow success":        {time.Minute, 200, 0, 429, 5 * time.Second},
		"the client hangs up":   {time.Minute, 200, 200 * time.Millisecond, 429, 200 * time.Millisecond},
		"no request is running": {0, 401, 0, 429, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			slow := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/first" {
					time.Sleep(x.runs)
					w.WriteHeader(x.response)
				}
			})
			h := httpmw.New(newNode(t), everybody).Limit("login", "1/hour", httpmw.OnlyStatus(http.StatusUnauthorized)).Wrap(slow)
			var first sync.WaitGroup
			first.Go(func() { send(h, "POST", "/first") })
			synctest.Wait()
			ctx, start := t.Context(), time.Now()
			if x.hangUp > 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, x.hangUp)
				defer cancel()
			}
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, "POST", "/second", nil))
			if w.Code != x.status || time.Since(start) != x.waited {
				t.Errorf("%s: got %d after %v", name, w.Code, time.Since(start))
			}
			first.Wait()
		})
	}
}

// However many clients guess at once, and wait for each other, the number of guesses is exact.
func TestWaitingGuessesAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var guesses atomic.Int64
		h := httpmw.New(newNode(t), everybody).Limit("login", "5/hour", httpmw.OnlyStatus(http.StatusUnauthorized)).Wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(10 * time.Millisecond)
			if r.Header.Get("Password") == "wrong" {
				guesses.Add(1)
			}
			login(w, r)
		}))
		var all sync.WaitGroup
		for i := range 300 {
			all.Go(func() { send(h, "POST", "/", "Password", []string{"right", "right", "wrong"}[i%3]) })
		}
		all.Wait()
		if guesses.Load() != 5 {
			t.Errorf("%d guesses", guesses.Load())
		}
	})
}

// A denial by the route's limit costs nothing under a group's limit with CostAfter.
func TestCostAfterOfADenial(t *testing.T) {
	node, group := newNode(t), bucket.MustRule("group", "9/hour fixed")
	limits := httpmw.New(node, everybody)
	h := limits.Rule(group, httpmw.CostAfter(func(int, http.Header) int64 { return 2 })).Wrap(limits.Limit("route", "1/hour").Wrap(silent()))
	wantStatuses(t, h, []string{"/"}, 200, 429, 429)
	if left := remaining(t, node, group, "everybody"); left != 7 {
		t.Errorf("%d tokens are left", left)
	}
}

// With LookFirst, too, the estimate counts unless the handler sets a cost, even after the header.
func TestLookFirstWithCostByHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, rule := newNode(t), bucket.MustRule("rule", "10/hour")
		h := newLimit(node, rule, userKey, httpmw.Cost(5), httpmw.CostByHandler(), httpmw.LookFirst())(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if w.WriteHeader(http.StatusOK); r.Header.Get("X-User") == "cheap" {
				httpmw.SetCost(r.Context(), 1)
			}
		}))
		for user, want := range map[string]int64{"unknown": 5, "cheap": 9} {
			send(h, "GET", "/", "X-User", user)
			if left := remaining(t, node, rule, user); left != want {
				t.Errorf("%s: %d tokens are left, want %d", user, left, want)
			}
		}
	})
}

func TestPanicOfCostAfterFreesTheSlot(t *testing.T) {
	node, slots := newNode(t), bucket.MustRule("slots", "1 concurrent")
	limits := httpmw.New(node, everybody).Rule(slots).Limit("rule", "9/hour", httpmw.CostAfter(func(int, http.Header) int64 { panic("no cost") }))
	p := recoverFrom(limits.Wrap(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})))
	if free := freeSlots(t, node, slots, "everybody"); p == nil || free != 1 {
		t.Errorf("%d slots are free after the panic %v", free, p)
	}
}

// Each case sends one request under a limit of 100 tokens, which is charged only what belongs to it.
func TestFinalCharge(t *testing.T) {
	costs30 := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		httpmw.SetCost(r.Context(), 30)
		w.WriteHeader(http.StatusOK)
	})
	type wrapper func(l *httpmw.Limits, rule *bucket.Rule) http.Handler
	for name, x := range map[string]struct {
		wrap    wrapper
		charged int64
	}{
		"SetCost for another limit": {func(l *httpmw.Limits, rule *bucket.Rule) http.Handler {
			return l.Rule(rule, httpmw.OnlyStatus(401)).Limit("llm", "100/hour", httpmw.CostByHandler()).Wrap(costs30)
		}, 0},
		"SetCost and a panic after the response": {func(l *httpmw.Limits, rule *bucket.Rule) http.Handler {
			return l.Rule(rule, httpmw.CostByHandler()).Wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.WriteHeader(http.StatusOK)
				httpmw.SetCost(r.Context(), 30)
				panic(http.ErrAbortHandler)
			}))
		}, 30},
		"a negative CostAfter": {func(l *httpmw.Limits, rule *bucket.Rule) http.Handler {
			return l.Rule(rule, httpmw.CostAfter(func(int, http.Header) int64 { return -5 })).Wrap(silent())
		}, 0},
		"a slow request that keeps its estimate": {func(l *httpmw.Limits, rule *bucket.Rule) http.Handler {
			return l.Rule(rule, httpmw.OnlyStatus(401)).Wrap(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				time.Sleep(time.Minute)
				w.WriteHeader(http.StatusUnauthorized)
			}))
		}, 1},
		"a denial two layers inside": {func(l *httpmw.Limits, rule *bucket.Rule) http.Handler {
			return l.Rule(rule).Wrap(l.Limit("middle", "9/hour").Wrap(l.Limit("none", "0/hour").Wrap(silent())))
		}, 0},
		"LookFirst around a denial": {func(l *httpmw.Limits, rule *bucket.Rule) http.Handler {
			return l.Rule(rule, httpmw.CostByHandler(), httpmw.LookFirst()).Wrap(l.Limit("none", "0/hour").Wrap(silent()))
		}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			node, rule := newNode(t), bucket.MustRule("api", "100/hour fixed")
			if p := recoverFrom(x.wrap(httpmw.New(node, everybody), rule)); p != nil && p != http.ErrAbortHandler {
				t.Errorf("%s: %v", name, p)
			}
			if charged := 100 - remaining(t, node, rule, "everybody"); charged != x.charged {
				t.Errorf("%s: %d tokens are charged, want %d", name, charged, x.charged)
			}
		})
	}
}
