package httpmw_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

// A denied request charges no limit, whether one Wrap has all limits or a Wrap is inside of another.
func TestDeniedRequestsChargeNothing(t *testing.T) {
	const app, route = "50/minute fixed", "1/second"
	for name, wrap := range map[string]func(l *httpmw.Limits, h http.Handler) http.Handler{
		"one Wrap": func(l *httpmw.Limits, h http.Handler) http.Handler {
			return l.Limit("app", app).Limit("route", route).Wrap(h)
		},
		"two Wraps": func(l *httpmw.Limits, h http.Handler) http.Handler {
			return l.Limit("app", app).Wrap(l.Limit("route", route).Wrap(h))
		},
		"the same limit in two Wraps": func(l *httpmw.Limits, h http.Handler) http.Handler {
			l = l.Limit("app", app)
			return l.Wrap(l.Limit("route", route).Wrap(h))
		},
		"a timeout between the Wraps": func(l *httpmw.Limits, h http.Handler) http.Handler {
			return l.Limit("app", app).Wrap(http.TimeoutHandler(l.Limit("route", route).Wrap(h), time.Minute, ""))
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := wrap(httpmw.New(newNode(t), everybody), silent())
			served := 0
			for range 120 { // two requests in each second of a minute
				if send(h, "GET", "/").Code == http.StatusOK {
					served++
				}
				time.Sleep(time.Second / 2)
			}
			if served != 50 {
				t.Errorf("%s: %d requests were served", name, served)
			}
		})
	}
}

// A Limits contains the limits of its parents, and never changes.
func TestLimitsOfGroups(t *testing.T) {
	limits := httpmw.New(newNode(t), everybody)
	api := limits.Limit("api", "4/hour")
	mux := http.NewServeMux()
	mux.Handle("/list", api.Wrap(silent()))
	mux.Handle("/search", api.Limit("search", "1/hour").Wrap(silent()))    // beside the group's limit
	mux.Handle("/export", limits.Limit("export", "1/hour").Wrap(silent())) // in place of the group's limit
	mux.Handle("/health", silent())
	for i, x := range []struct {
		target string
		status int
	}{
		{"/search", 200}, {"/search", 429}, {"/search", 429}, {"/export", 200}, {"/export", 429},
		{"/list", 200}, {"/list", 200}, {"/list", 200}, {"/list", 429}, {"/health", 200},
	} {
		if w := send(mux, "GET", x.target); w.Code != x.status {
			t.Errorf("request %d, %s: got %d", i, x.target, w.Code)
		}
	}
}

// A limit that is around a handler twice is charged once, with any middleware between.
func TestLimitIsChargedOnce(t *testing.T) {
	for name, between := range map[string]func(http.Handler) http.Handler{
		"nothing":     func(h http.Handler) http.Handler { return h },
		"StripPrefix": func(h http.Handler) http.Handler { return http.StripPrefix("/a", h) },
		"a timeout":   func(h http.Handler) http.Handler { return http.TimeoutHandler(h, time.Minute, "") },
		"a copy": func(h http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { h.ServeHTTP(w, r.Clone(r.Context())) })
		},
		"another limit": httpmw.New(newNode(t), everybody).Limit("rule", "1000/hour").Wrap,
	} {
		limits := httpmw.New(newNode(t), everybody)
		limit := limits.Limit("api", "10/hour")
		h := limit.Wrap(between(limits.Limit("api", "10/hour").Wrap(limit.Wrap(silent()))))
		for i := range 11 {
			if w := send(h, "GET", "/a/b"); (w.Code == 200) != (i < 10) {
				t.Errorf("%s: request %d got %d", name, i, w.Code)
			}
		}
	}
}

// A handler that sends further requests through a limit is charged for each.
func TestBatchIsChargedForEachRequest(t *testing.T) {
	limits := httpmw.New(newNode(t), everybody)
	item := limits.Limit("item", "3/hour").Wrap(silent())
	batch := limits.Limit("batch", "2/hour").Wrap(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		for i := range 4 {
			w := httptest.NewRecorder()
			if item.ServeHTTP(w, r); (w.Code == 200) != (i < 3) {
				t.Errorf("item %d: got %d", i, w.Code)
			}
		}
	}))
	if w := send(batch, "GET", "/"); w.Code != 200 || w.Header().Get("RateLimit") != `"2 per 1 hour";r=1;t=1800` {
		t.Errorf("a denied item must not refund the batch: got %d %v", w.Code, w.Header())
	}
}

// After some denials on any route of a group, a key is denied on all routes of the group.
func TestPenaltyOfAGroup(t *testing.T) {
	for name, group := range map[string]func(api, limits *httpmw.Limits) http.Handler{
		"one Wrap for each route": func(api, limits *httpmw.Limits) http.Handler {
			mux := http.NewServeMux()
			mux.Handle("/slow", api.Limit("slow", "1/minute").Wrap(silent()))
			mux.Handle("/fast", api.Limit("fast", "100/minute").Wrap(silent()))
			return mux
		},
		"a route with another key": func(api, limits *httpmw.Limits) http.Handler {
			mux := http.NewServeMux()
			mux.Handle("/slow", limits.Limit("slow", "1/minute", httpmw.ClientIP()).Wrap(silent()))
			mux.Handle("/fast", silent())
			return api.Wrap(mux)
		},
		"the penalty in two Wraps": func(api, limits *httpmw.Limits) http.Handler {
			mux := http.NewServeMux()
			mux.Handle("/slow", api.Limit("slow", "1/minute").Wrap(silent()))
			mux.Handle("/fast", limits.Wrap(silent()))
			return api.Wrap(mux)
		},
		"a Wrap around a mux": func(api, limits *httpmw.Limits) http.Handler {
			mux := http.NewServeMux()
			mux.Handle("/slow", limits.Limit("slow", "1/minute").Wrap(silent()))
			mux.Handle("/fast", silent())
			return api.Wrap(mux)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			limits := httpmw.New(newNode(t), userKey)
			h := group(limits.Penalty("abuse", "2/hour fixed"), limits)
			for i, x := range []struct {
				wait         time.Duration
				user, target string
				status       int
			}{
				{0, "eve", "/slow", 200}, {0, "eve", "/slow", 429}, {0, "eve", "/fast", 200}, {0, "eve", "/slow", 429},
				{0, "eve", "/fast", 429}, {0, "eve", "/slow", 429}, {0, "bob", "/fast", 200},
				{59 * time.Minute, "eve", "/fast", 429}, {time.Minute, "eve", "/fast", 200}, {0, "eve", "/slow", 200},
			} {
				time.Sleep(x.wait)
				w := send(h, "GET", x.target, "X-User", x.user)
				if w.Code != x.status {
					t.Errorf("%s: request %d of %s to %s: got %d %v", name, i, x.user, x.target, w.Code, w.Header())
				}
			}
		})
	}
}

// FromContext returns the limit that is nearest to a denial, and the zero Decided without a limit.
func TestFromContext(t *testing.T) {
	limits := httpmw.New(newNode(t), everybody)
	var got httpmw.Decided
	h := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { got = httpmw.FromContext(r.Context()) })
	for name, x := range map[string]struct {
		h    http.Handler
		rule string
		left int64
	}{
		"no limit":      {h, "", 0},
		"exempt":        {limits.Limit("exempt", "1/hour", httpmw.Exempt()).Wrap(h), "", 0},
		"one limit":     {limits.Limit("one", "5/hour").Wrap(h), "one", 4},
		"two limits":    {limits.Limit("wide", "5/hour").Limit("narrow", "2/hour").Wrap(h), "narrow", 1},
		"outer is near": {limits.Limit("outer", "1/hour").Wrap(limits.Limit("inner", "2/hour").Wrap(h)), "outer", 0},
	} {
		got = httpmw.Decided{Rule: "unset"}
		send(x.h, "GET", "/")
		if got.Rule != x.rule || got.Decision.Remaining != x.left || (got.Key != "") != (x.rule != "") {
			t.Errorf("%s: got %+v", name, got)
		}
	}
	if got := httpmw.FromContext(context.Background()); got != (httpmw.Decided{}) || got.Decision.Limit != (bucket.Limit{}) {
		t.Errorf("without a request: %+v", got)
	}
}

// PerRoute gives each route its own bucket, so a default limit doesn't count all routes together.
func TestPerRoute(t *testing.T) {
	each := httpmw.New(newNode(t), everybody).Limit("default", "1/hour", httpmw.PerRoute())
	mux := http.NewServeMux()
	mux.Handle("/items/{id}", each.Wrap(silent()))
	mux.Handle("/b", each.Wrap(silent()))
	for i, x := range []struct {
		target string
		status int
	}{{"/items/1", 200}, {"/items/2", 429}, {"/b", 200}, {"/b", 429}} {
		if w := send(mux, "GET", x.target); w.Code != x.status {
			t.Errorf("request %d, %s: got %d", i, x.target, w.Code)
		}
	}
}

// Settings that are valid for all limits of a service don't change penalties and concurrency limits.
func TestSettingsOfTheService(t *testing.T) {
	node := newNode(t)
	ok := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	mux := http.NewServeMux()
	group := httpmw.New(node, httpmw.Const("alice"), httpmw.PerRoute(), httpmw.Cost(2)).Penalty("abuse", "2/hour fixed")
	mux.Handle("/slow", group.Limit("slow", "2/minute").Wrap(ok))
	mux.Handle("/fast", group.Limit("fast", "1000/minute").Wrap(ok))
	mux.Handle("/jobs", group.Limit("jobs", "2 concurrent").Wrap(ok))
	for i, c := range []struct {
		path string
		want int
	}{{"/jobs", 200}, {"/slow", 200}, {"/slow", 429}, {"/fast", 200}, {"/slow", 429}, {"/fast", 429}, {"/jobs", 429}} {
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequest("GET", c.path, nil))
		if w.Code != c.want {
			t.Errorf("request %d, %s: %d, want %d", i, c.path, w.Code, c.want)
		}
	}
}
