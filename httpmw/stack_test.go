package httpmw_test

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

// Middlewares around each other list all their limits, the limit with the fewest tokens left first.
func TestStacked(t *testing.T) { synctest.Test(t, testStacked) }

func testStacked(t *testing.T) {
	node, start := newNode(t), time.Now()
	wide := newLimit(node, bucket.MustRule("wide", "all = 5/minute"), everybody)
	narrow := newLimit(node, bucket.MustRule("narrow", "2/second; route = 3/minute"), everybody)
	policy := `"2 per 1 second";q=2;w=1, "route";q=3;w=60, "all";q=5;w=60`
	for i, x := range []struct {
		at                time.Duration
		status            int
		limit, retryAfter string
	}{
		{0, 200, `"2 per 1 second";r=1;t=1, "all";r=4;t=12`, ""},
		{0, 200, `"2 per 1 second";r=0;t=1, "all";r=3;t=12`, ""},
		{0, 429, `"2 per 1 second";r=0;t=1, "all";r=3;t=12`, "1"}, // the outer limit gets its token back
		{2 * time.Second, 200, `"route";r=0;t=18, "all";r=2;t=10`, ""},
		{3 * time.Second, 429, `"route";r=0;t=17, "all";r=2;t=9`, "17"},
		{20 * time.Second, 200, `"route";r=0;t=20, "all";r=2;t=4`, ""},
	} {
		time.Sleep(x.at - time.Since(start))
		w := send(wide(narrow(silent())), "GET", "/")
		if w.Code != x.status || w.Header().Get("RateLimit") != x.limit || w.Header().Get("Retry-After") != x.retryAfter || w.Header().Get("RateLimit-Policy") != policy ||
			len(w.Header()["Ratelimit"]) != 1 || len(w.Header()["Ratelimit-Policy"]) != 1 {
			t.Errorf("request %d: got %d %v", i, w.Code, w.Header())
		}
		for _, name := range []string{"RateLimit", "RateLimit-Policy"} {
			if _, err := parseList(w.Header().Get(name)); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}

// Of two decisions under one rule, the smaller number of tokens is shown.
func TestHeadersOfOneRuleTwice(t *testing.T) {
	rule := bucket.MustRule("rule", "5/minute")
	h := http.Header{}
	d := bucket.Decision{Allowed: true, Limit: rule.Limits()[0], Remaining: 1, ResetAfter: time.Second}
	httpmw.SetHeaders(h, rule, d)
	d.Remaining = 4
	httpmw.SetHeaders(h, rule, d)
	if got := h.Get("RateLimit"); got != `"5 per 1 minute";r=1;t=0` && got != `"5 per 1 minute";r=1;t=1` {
		t.Errorf("got %q", got)
	}
}

// Further decisions keep the lists valid, and keep all limits.
func TestListsGrow(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := http.Header{}
		names := map[string]int64{}
		var policies []string
		for i := range rapid.IntRange(1, 5).Draw(t, "rules") {
			rule := newRule(t, bucket.Limit{Name: drawName(t), Count: rapid.Int64Range(1, 100).Draw(t, "count"), Per: time.Second})
			d := bucket.Decision{Allowed: i == 0 || rapid.Bool().Draw(t, "allowed"), Limit: rule.Limits()[0], Remaining: rapid.Int64Range(0, 100).Draw(t, "left"), RetryAfter: time.Second}
			if rapid.Bool().Draw(t, "split") { // proxies may split lists
				h["Ratelimit-Policy"] = splitList(h["Ratelimit-Policy"])
				h["Ratelimit"] = splitList(h["Ratelimit"])
			}
			httpmw.SetHeaders(h, rule, d)
			name := headerName(d.Limit)
			if left, known := names[name]; !known || d.Remaining < left || !d.Allowed {
				names[name] = d.Remaining
			}
			if !slices.Contains(policies, name) {
				policies = append(policies, name)
			}
			limits, err := parseList(h.Get("RateLimit"))
			if err != nil || len(limits) != len(names) {
				t.Fatalf("%v: %v, but %v", err, limits, names)
			}
			for n, l := range limits {
				if l.params["r"] != names[l.value] {
					t.Fatalf("%v: %d left of %q", limits, names[l.value], l.value)
				}
				if d.Allowed && n > 0 && i == 0 {
					t.Fatalf("%v", limits)
				}
			}
			if !d.Allowed && limits[0].value != name {
				t.Fatalf("%v: %q has denied the request", limits, name)
			}
			listed, err := parseList(h.Get("RateLimit-Policy"))
			if err != nil || len(listed) != len(policies) {
				t.Fatalf("%v: %v, but %v", err, listed, policies)
			}
		}
	})
}

// splitList returns a line for each item of the lists.
func splitList(lines []string) []string {
	var split []string
	for _, line := range lines {
		items, err := parseList(line)
		if err != nil {
			return lines
		}
		for _, it := range items {
			text := `"` + strings.ReplaceAll(strings.ReplaceAll(it.value, `\`, `\\`), `"`, `\"`) + `"`
			for _, key := range []string{"q", "r", "w", "t"} {
				if v, ok := it.params[key]; ok {
					text += ";" + key + "=" + strconv.FormatInt(v, 10)
				}
			}
			split = append(split, text)
		}
	}
	return split
}

// A valid list of another layer stays. Other values are replaced.
func TestForeignLists(t *testing.T) {
	rule := bucket.MustRule("rule", "5/minute")
	d := bucket.Decision{Allowed: true, Limit: rule.Limits()[0], Remaining: 2, ResetAfter: 36e9}
	const ours = `"5 per 1 minute";r=2;t=12`
	for had, want := range map[string]string{
		`"gateway";r=1;t=1`:                     `"gateway";r=1;t=1, ` + ours,
		`"gateway";r=7;pk=:YQ==:`:               ours + `, "gateway";r=7;pk=:YQ==:`,
		`"gateway";x="a,b";r=1 , "other";r=9`:   `"gateway";x="a,b";r=1, ` + ours + `, "other";r=9`,
		`"gateway"`:                             ours + `, "gateway"`,
		`"gateway";r=many`:                      ours + `, "gateway";r=many`,
		`limit=10, remaining=5, reset=3`:        ours,
		`"gateway";r=1, token;r=2`:              ours,
		`"open`:                                 ours,
		`"a";r=1,`:                              ours,
		``:                                      ours,
		`"gateway";x="open;r=1`:                 ours,
		`"a";r=5, "a";r=1, "a";r=7`:             `"a";r=1, ` + ours,
		`"5 per 1 minute";r=1;t=1`:              `"5 per 1 minute";r=1;t=1`,
		`"a \"quoted\" name";r=0, "back\\";r=3`: `"a \"quoted\" name";r=0, ` + ours + `, "back\\";r=3`,
	} {
		h := http.Header{"Ratelimit": {had}}
		if httpmw.SetHeaders(h, rule, d); h.Get("RateLimit") != want {
			t.Errorf("%s: got  %s\nwant %s", had, h.Get("RateLimit"), want)
		}
	}
}

// The older forms show one limit: the one that has denied the request, or else the one with the fewest
// tokens left.
func TestStackedInOlderForms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limits := httpmw.New(newNode(t), everybody, httpmw.Answers{Draft: httpmw.Draft6, X: httpmw.XRateLimit()})
		wide, narrow := limits.Limit("wide", "3/minute").Wrap, limits.Limit("narrow", "5/minute; 7/hour").Wrap
		shown := func(h http.Header, prefix string) string {
			return h.Get(prefix+"Remaining") + " of " + h.Get(prefix+"Limit")
		}
		for _, want := range []string{"2 of 3", "1 of 3", "0 of 3"} {
			h := send(wide(narrow(silent())), "GET", "/").Header()
			if shown(h, "RateLimit-") != want || shown(h, "X-RateLimit-") != want || h.Get("RateLimit-Policy") != "5;w=60, 7;w=3600, 3;w=60" {
				t.Errorf("got %v, want %s", h, want)
			}
		}
		w := send(narrow(wide(silent())), "GET", "/") // the inner limit denies the request
		if h := w.Header(); w.Code != 429 || shown(h, "RateLimit-") != "0 of 3" || shown(h, "X-RateLimit-") != "0 of 3" || h.Get("Retry-After") != "20" {
			t.Errorf("got %d %v", w.Code, h)
		}
	})
}
