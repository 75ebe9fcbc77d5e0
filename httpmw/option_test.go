package httpmw_test

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

func TestCost(t *testing.T) {
	rule := bucket.MustRule("rule", "10/minute")
	for cost, left := range map[int64]int64{0: 10, 1: 9, 7: 3, 10: 0} {
		h := newLimit(newNode(t), rule, everybody, httpmw.Cost(cost))(silent())
		w := send(h, "GET", "/")
		if want := fmt.Sprintf(`"10 per 1 minute";r=%d;t=`, left); w.Code != 200 || !strings.HasPrefix(w.Header().Get("RateLimit"), want) {
			t.Errorf("a cost of %d: %d, %v", cost, w.Code, w.Header())
		}
	}
}

func TestCostBy(t *testing.T) {
	rule := bucket.MustRule("rule", "10/hour")
	node := newNode(t)
	h := newLimit(node, rule, everybody, httpmw.CostBy(byHeader))(silent())
	for i, x := range []struct {
		cost   string
		status int
		left   int64
	}{{"4", 200, 6}, {"exempt", 200, 6}, {"7", 429, 6}, {"-1", 400, 6}, {"many", 400, 6}, {"11", 400, 6}, {"6", 200, 0}, {"0", 200, 0}, {"1", 429, 0}} {
		w := send(h, "GET", "/", "X-Cost", x.cost)
		if left := remaining(t, node, rule, "everybody"); w.Code != x.status || left != x.left {
			t.Errorf("request %d with cost %q: got %d, and %d tokens are left", i, x.cost, w.Code, left)
		}
		if unlimited := x.cost == "exempt" || x.cost == "-1" || x.cost == "many"; unlimited == (w.Header().Get("RateLimit") != "") {
			t.Errorf("request %d: %v", i, w.Header())
		}
		if unknown := x.cost == "-1" || x.cost == "many"; unknown && !strings.Contains(w.Body.String(), "how much it asks for") {
			t.Errorf("request %d: %s", i, w.Body)
		}
		if never := x.cost == "11"; never && w.Header().Get("Retry-After") != "" {
			t.Errorf("Retry-After for a request that can never pass: %v", w.Header())
		}
	}
}

// Each request has the rule of its plan. A plan can be without a rule, and can change.
func TestRuleBy(t *testing.T) {
	synctest.Test(t, testRuleBy)
}

func testRuleBy(t *testing.T) {
	plans := map[string]*bucket.Rule{"free": bucket.MustRule("plan free", "1/minute"), "paid": bucket.MustRule("plan paid", "2/minute"), "one": bucket.MustRule("one", "1 concurrent")}
	h := httpmw.New(newNode(t), everybody).RuleBy(func(r *http.Request) *bucket.Rule { return plans[r.Header.Get("Plan")] }).Wrap(silent())
	for i, x := range []struct {
		plan   string
		status int
		policy string
	}{
		{"free", 200, `"1 per 1 minute";q=1;w=60`},
		{"free", 429, `"1 per 1 minute";q=1;w=60`},
		{"paid", 200, `"2 per 1 minute";q=2;w=60`},
		{"own", 200, ""},
		{"one", 200, `"1 concurrent";q=1;qu="concurrent-requests"`},
		{"paid", 200, `"2 per 1 minute";q=2;w=60`},
		{"paid", 429, `"2 per 1 minute";q=2;w=60`},
	} {
		w := send(h, "GET", "/", "Plan", x.plan)
		if w.Code != x.status || w.Header().Get("RateLimit-Policy") != x.policy {
			t.Errorf("request %d of plan %q: got %d %v", i, x.plan, w.Code, w.Header())
		}
	}
	plans["free"] = bucket.MustRule("plan free", "3/minute") // the charges stay
	if w := send(h, "GET", "/", "Plan", "free"); w.Code != 200 || w.Header().Get("RateLimit") != `"3 per 1 minute";r=1;t=20` {
		t.Errorf("after the change: %d %v", w.Code, w.Header())
	}
}

// More rules than the cache can hold have the right headers, too.
func TestRuleByWithManyRules(t *testing.T) {
	n := 0
	h := httpmw.New(newNode(t), everybody).RuleBy(func(*http.Request) *bucket.Rule {
		return bucket.MustRule("rule "+strconv.Itoa(n), strconv.Itoa(n)+"/minute")
	}).Wrap(silent())
	for n = 1; n < 1000; n++ {
		if w := send(h, "GET", "/"); w.Header().Get("RateLimit-Policy") != fmt.Sprintf(`"%d per 1 minute";q=%[1]d;w=60`, n) {
			t.Fatalf("rule %d: %v", n, w.Header())
		}
	}
}

func TestExemptions(t *testing.T) {
	rule := bucket.MustRule("rule", "0/minute")
	health := func(r *http.Request) bool { return r.URL.Path == "/health" }
	staff := func(r *http.Request) bool { return r.Header.Get("X-Staff") != "" }
	key := httpmw.KeyFunc(func(r *http.Request) (string, error) {
		if r.Header.Get("X-Key") == "exempt" {
			return "", fmt.Errorf("so: %w", httpmw.ErrExempt)
		}
		return "key", nil
	})
	h := newLimit(newNode(t), rule, key, httpmw.SkipIf(health), httpmw.SkipIf(staff))(silent())
	for i, x := range []struct {
		method, target string
		headers        []string
		status         int
	}{
		{"GET", "/", nil, 429},
		{"GET", "/health", nil, 200},
		{"GET", "/", []string{"X-Staff", "yes"}, 200},
		{"GET", "/", []string{"X-Key", "exempt"}, 200},
		{"HEAD", "/", nil, 429},
	} {
		w := send(h, x.method, x.target, x.headers...)
		if w.Code != x.status || (w.Header().Get("RateLimit") == "") != (x.status == 200) {
			t.Errorf("request %d: got %d %v", i, w.Code, w.Header())
		}
	}
}

func TestExcept(t *testing.T) {
	mux := http.NewServeMux()
	for _, pattern := range []string{"GET /items/{id}", "/static/", "POST /login"} {
		mux.Handle(pattern, silent())
	}
	rule := bucket.MustRule("rule", "0/minute")
	for name, x := range map[string]struct {
		patterns []string
		limited  []string
	}{
		"none":               {nil, []string{"/items/1", "/static/a.css", "/login", "/nothing"}},
		"files":              {[]string{"/static/"}, []string{"/items/1", "/login", "/nothing"}},
		"a route":            {[]string{"GET /items/{id}"}, []string{"/static/a.css", "/login", "/nothing"}},
		"no route":           {[]string{""}, []string{"/items/1", "/static/a.css"}}, // GET /login is a 405
		"files and no route": {[]string{"", "/static/"}, []string{"/items/1"}},
	} {
		h := newLimit(newNode(t), rule, everybody, httpmw.Except(mux, x.patterns...))(mux)
		limited := strings.Join(x.limited, " ")
		for _, target := range []string{"/items/1", "/static/a.css", "/login", "/nothing"} {
			if w := send(h, "GET", target); (w.Code == 429) != strings.Contains(limited, target) {
				t.Errorf("%s: %s got %d", name, target, w.Code)
			}
		}
	}
}

// An exemption for all limits of a service includes penalties and limits on running requests.
func TestSkipIfHoldsForEveryKindOfLimit(t *testing.T) {
	limits := httpmw.New(newNode(t), everybody, httpmw.SkipIf(func(r *http.Request) bool { return r.URL.Path == "/health" }))
	h := limits.Limit("none", "0/hour").Limit("slots", "0 concurrent").Penalty("ban", "1/day").Wrap(silent())
	wantStatuses(t, h, []string{"/", "/", "/health"}, 429, 429, 200)
}
