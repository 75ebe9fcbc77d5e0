package httpmw_test

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

// The tests in this file are about surprises in Flask-Limiter. The first sentence of each comment
// says what Flask-Limiter does. TestOnlyStatusWithParallelRequests and TestNoKey belong here, too.

// A request that one limit denies may be charged to another limit.
func TestTrapDeniedYetCharged(t *testing.T) {
	node := newNode(t)
	app, route := bucket.MustRule("app", "5/hour"), bucket.MustRule("route", "2/hour; 10/day")
	h := httpmw.New(node, everybody).Rule(app).Rule(route).Wrap(silent())
	wantStatuses(t, h, []string{"/"}, 200, 200, 429, 429, 429)
	if left := remaining(t, node, app, "everybody"); left != 3 {
		t.Errorf("%d of 5 tokens are left after two requests", left)
	}
}

// Retry-After is up to a second too late, and allowed requests have Retry-After, too.
func TestTrapRetryAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newLimit(newNode(t), bucket.MustRule("rule", "1 per 10 seconds"), everybody)(silent())
		if w := send(h, "GET", "/"); w.Code != 200 || w.Header().Get("Retry-After") != "" {
			t.Errorf("got %d %v", w.Code, w.Header())
		}
		if w := send(h, "GET", "/"); w.Code != 429 || w.Header().Get("Retry-After") != "10" {
			t.Errorf("got %d %v", w.Code, w.Header())
		}
		time.Sleep(10*time.Second - 1)
		wantStatuses(t, h, []string{"/"}, 429)
		time.Sleep(time.Nanosecond)
		wantStatuses(t, h, []string{"/"}, 200)
	})
}

// A fixed window counts denied requests.
func TestTrapDeniedRequestsCount(t *testing.T) {
	h := newLimit(newNode(t), bucket.MustRule("rule", "5/hour fixed"), everybody, httpmw.CostBy(byHeader))(silent())
	for _, x := range []struct {
		cost   string
		status int
	}{{"1", 200}, {"5", 429}, {"5", 429}, {"4", 200}, {"1", 429}} {
		if w := send(h, "GET", "/", "X-Cost", x.cost); w.Code != x.status {
			t.Errorf("a cost of %s: got %d", x.cost, w.Code)
		}
	}
}

// The window of a penalty always begins with the first denial. Here the algorithm of the penalty
// says when tokens come back.
func TestTrapPenaltyWindow(t *testing.T) {
	for text, until := range map[string]time.Duration{
		"penalty 2/hour fixed":         70 * time.Minute,
		"penalty 2/hour fixed aligned": time.Hour,
		"penalty 2/hour":               40 * time.Minute, // one token each half hour
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			h := newLimit(newNode(t), bucket.MustRule("rule", "1/second; "+text), everybody)(silent())
			time.Sleep(10 * time.Minute)
			wantStatuses(t, h, []string{"/"}, 200, 429, 429)
			time.Sleep(until - 1 - time.Since(start))
			wantStatuses(t, h, []string{"/"}, 429)
			time.Sleep(time.Nanosecond)
			wantStatuses(t, h, []string{"/"}, 200)
		})
	}
}

// The limit of a group counts each route separately.
func TestTrapGroupLimitIsShared(t *testing.T) {
	mux := http.NewServeMux()
	mux.Handle("/a", silent())
	mux.Handle("/b", silent())
	group := newLimit(newNode(t), bucket.MustRule("group", "2/hour"), everybody)(mux)
	wantStatuses(t, group, []string{"/a", "/b", "/a"}, 200, 200, 429)
}

// A request that is exempt from the limit of the application is exempt from the limit of the
// route, too.
func TestTrapExemptFromOne(t *testing.T) {
	staff := func(r *http.Request) (string, error) {
		if r.Header.Get("X-Staff") != "" {
			return "", httpmw.ErrExempt
		}
		return "everybody", nil
	}
	h := httpmw.New(newNode(t), everybody).Limit("app", "0/day", httpmw.KeyFunc(staff)).Limit("route", "1/day").Wrap(silent())
	for _, x := range []struct {
		staff  string
		status int
	}{{"", 429}, {"yes", 200}, {"yes", 429}} {
		if w := send(h, "GET", "/", "X-Staff", x.staff); w.Code != x.status {
			t.Errorf("staff %q: got %d", x.staff, w.Code)
		}
	}
}

// Applications with the same storage share their penalties, whatever their prefix is.
func TestTrapPenaltiesAreTheRules(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newNode(t)
		shop := newLimit(node, bucket.MustRule("shop", "1/second; penalty 1/hour fixed"), everybody)(silent())
		blog := newLimit(node, bucket.MustRule("blog", "1/second; penalty 1/hour fixed"), everybody)(silent())
		wantStatuses(t, shop, []string{"/"}, 200, 429)
		time.Sleep(2 * time.Second)
		wantStatuses(t, shop, []string{"/"}, 429)
		wantStatuses(t, blog, []string{"/"}, 200)
	})
}

// The documentation doesn't say how much a denied request with a cost adds to a penalty. Here each
// denial takes one token from the penalty.
func TestTrapPenaltyOfACost(t *testing.T) {
	h := newLimit(newNode(t), bucket.MustRule("rule", "10/hour fixed; penalty 3/hour fixed"), everybody, httpmw.CostBy(byHeader))(silent())
	for i, x := range []struct {
		cost   string
		status int
	}{{"11", 400}, {"11", 400}, {"1", 200}, {"11", 400}, {"1", 429}} {
		if w := send(h, "GET", "/", "X-Cost", x.cost); w.Code != x.status {
			t.Errorf("request %d: got %d", i, w.Code)
		}
	}
}
