package httpmw_test

import (
	"maps"
	"math"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dunglas/httpsfv"
	"pgregory.net/rapid"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

const maxInteger = 999_999_999_999_999

func TestSetHeaders(t *testing.T) {
	minute := bucket.Limit{Count: 10, Per: time.Minute}
	named := bucket.Limit{Name: "per day", Count: 100, Per: 24 * time.Hour}
	rule := newRule(t, minute, named)
	for _, c := range []struct {
		name         string
		decision     bucket.Decision
		limit, retry string
	}{
		{"allowed", bucket.Decision{Allowed: true, Limit: minute, Remaining: 9, ResetAfter: 6e9}, `"10 per 1 minute";r=9;t=6`, ""},
		{"allowed by the second", bucket.Decision{Allowed: true, Limit: named, Remaining: 9, ResetAfter: 6e9}, `"per day";r=9;t=6`, ""},
		{"denied", bucket.Decision{Limit: minute, Remaining: 2, RetryAfter: 6e9 + 1, ResetAfter: 50e9}, `"10 per 1 minute";r=2;t=7`, "7"},
		{"denied for an unknown time", bucket.Decision{Limit: minute}, `"10 per 1 minute";r=0`, ""},
		{"denied for ever", bucket.Decision{Limit: named, Remaining: 2, RetryAfter: bucket.Never, ResetAfter: 50e9}, `"per day";r=2`, ""},
		{"denied for nearly ever", bucket.Decision{Limit: named, RetryAfter: bucket.Never - 1}, `"per day";r=0;t=9223372037`, "9223372037"},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := http.Header{"Ratelimit": {"limit=10", "remaining=5"}, "Ratelimit-Policy": {"10;w=60"}, "X-Other": {"kept"}}
			want := http.Header{
				"Ratelimit":        {c.limit},
				"Ratelimit-Policy": {`"10 per 1 minute";q=10;w=60, "per day";q=100;w=86400`},
				"X-Other":          {"kept"},
			}
			if c.retry != "" {
				want["Retry-After"] = []string{c.retry}
			}
			httpmw.SetHeaders(h, rule, c.decision)
			if !reflect.DeepEqual(h, want) {
				t.Errorf("got  %v\nwant %v", h, want)
			}
			checkFields(t, h)
		})
	}
}

func TestSetHeadersOfADecisionWithoutNumbers(t *testing.T) {
	limit := bucket.Limit{Count: 10, Per: time.Minute}
	for _, d := range []bucket.Decision{{Allowed: true, Limit: limit, BySlack: true}, {Allowed: true, Limit: limit, Skipped: true}} {
		h := http.Header{}
		httpmw.Responses{X: httpmw.XRateLimit()}.SetHeaders(h, newRule(t, limit), d)
		if want := (http.Header{"Ratelimit-Policy": {`"10 per 1 minute";q=10;w=60`}}); !reflect.DeepEqual(h, want) {
			t.Errorf("SetHeaders(%+v) sets %v, want %v", d, h, want)
		}
	}
}

// The X fields show a denial, or else the limit with the fewest tokens, and in a tie the later reset.
func TestXFieldsOfTwoDecisions(t *testing.T) {
	limit := bucket.Limit{Count: 10, Per: time.Minute}
	x := httpmw.XRateLimit()
	x.Delta = true
	for _, c := range []struct {
		second bucket.Decision
		want   string
	}{
		{bucket.Decision{Allowed: true, Remaining: 2, ResetAfter: 10e9}, "2 10"},
		{bucket.Decision{Allowed: true, Remaining: 3, ResetAfter: 10e9}, "3 30"},
		{bucket.Decision{Allowed: true, Remaining: 3, ResetAfter: 50e9}, "3 50"},
		{bucket.Decision{Allowed: true, Remaining: 4, ResetAfter: 50e9}, "3 30"},
		{bucket.Decision{Remaining: 4, RetryAfter: 5e9, ResetAfter: 10e9}, "4 10"},
	} {
		h := http.Header{}
		for _, d := range []bucket.Decision{{Allowed: true, Remaining: 3, ResetAfter: 30e9}, c.second} {
			d.Limit = limit
			httpmw.Responses{X: x}.SetHeaders(h, newRule(t, limit), d)
		}
		if got := h.Get(x.Remaining) + " " + h.Get(x.Reset); got != c.want {
			t.Errorf("after %+v, Remaining and Reset are %s; want %s", c.second, got, c.want)
		}
	}
}

// item is a string with integer parameters.
type item struct {
	value  string
	params map[string]int64
}

// parseList reads a list of items (RFC 9651).
func parseList(text string) (items []item, err error) {
	list, err := httpsfv.UnmarshalList([]string{text})
	for _, member := range list {
		parsed := member.(httpsfv.Item)
		it := item{parsed.Value.(string), map[string]int64{}}
		for _, name := range parsed.Params.Names() {
			value, _ := parsed.Params.Get(name)
			it.params[name] = value.(int64)
		}
		items = append(items, it)
	}
	return items, err
}

// checkFields checks the headers as a strict client would.
func checkFields(t tester, h http.Header) (policies []item, limit item) {
	t.Helper()
	policies, err := parseList(h.Get("RateLimit-Policy"))
	if err != nil {
		t.Fatalf("RateLimit-Policy: %v", err)
	}
	for _, p := range policies {
		if q, ok := p.params["q"]; !ok || q < 0 || p.params["w"] < 1 || len(p.params) != 2 {
			t.Fatalf("RateLimit-Policy = %v, want only q >= 0 and w >= 1", p)
		}
	}
	limits, err := parseList(h.Get("RateLimit"))
	if err != nil || len(limits) != 1 {
		t.Fatalf("parseList(RateLimit) = %v, %v; want one element", limits, err)
	}
	wait, hasWait := limits[0].params["t"]
	if r, ok := limits[0].params["r"]; !ok || r < 0 || wait < 0 || len(limits[0].params) > 2 {
		t.Fatalf("RateLimit = %v, want r >= 0 and at most a non-negative t besides", limits[0])
	}
	if after := h.Get("Retry-After"); after != "" && (!hasWait || after != strconv.FormatInt(wait, 10)) {
		t.Fatalf("Retry-After = %s, want the t of %v", after, limits[0])
	}
	return policies, limits[0]
}

// TestFieldsMatchTheDecision parses the headers for random rules and decisions.
func TestFieldsMatchTheDecision(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rule := drawRule(t)
		d := bucket.Decision{
			Allowed:    rapid.Bool().Draw(t, "allowed"),
			Limit:      rapid.SampledFrom(rule.Limits()).Draw(t, "limit"),
			Remaining:  drawCount(t, "remaining"),
			ResetAfter: drawWait(t, "reset after"),
		}
		if !d.Allowed {
			d.RetryAfter = drawWait(t, "retry after")
		}
		h := http.Header{}
		httpmw.SetHeaders(h, rule, d)

		policies, limit := checkFields(t, h)
		if len(policies) != len(rule.Limits()) {
			t.Fatalf("%d policies of %d limits: %v", len(policies), len(rule.Limits()), h)
		}
		for i, l := range rule.Limits() {
			p := policies[i]
			if p.value != l.String() || p.params["q"] != min(l.Count, maxInteger) || !roundsUp(p.params["w"], l.Per) {
				t.Fatalf("%+v is shown as %v", l, p)
			}
		}
		more, known := d.ResetAfter, d.ResetAfter != bucket.Never
		if !d.Allowed {
			more, known = d.RetryAfter, d.RetryAfter != bucket.Never && d.RetryAfter != 0
		}
		wait, hasWait := limit.params["t"]
		if limit.value != d.Limit.String() || limit.params["r"] != min(d.Remaining, maxInteger) ||
			hasWait != known || hasWait && !d.Allowed && !roundsUp(wait, more) || hasWait && time.Duration(wait-1)*time.Second >= max(more, 1) {
			t.Fatalf("%+v is shown as %v", d, limit)
		}
		if after := h.Get("Retry-After"); (after != "") != (!d.Allowed && known) {
			t.Fatalf("%+v has Retry-After %q", d, after)
		}
	})
}

// roundsUp reports whether s is d in seconds, rounded up.
func roundsUp(s int64, d time.Duration) bool {
	whole, part := int64(d/time.Second), d%time.Second
	return part == 0 && s == whole || part > 0 && s == whole+1
}

func drawRule(t *rapid.T) *bucket.Rule {
	limits := make([]bucket.Limit, rapid.IntRange(1, bucket.MaxLimits).Draw(t, "limits"))
	var names []string
	for i := range limits {
		limits[i] = bucket.Limit{
			Name:  drawName(t),
			Count: drawCount(t, "count"),
			Per:   max(drawWait(t, "per"), time.Millisecond),
		}
		if limits[i].Count > 0 {
			limits[i].Burst = 1 // so that a bucket becomes full within 146 years
			limits[i].Per = min(limits[i].Per, 1<<62)
		}
		if slices.Contains(names, limits[i].Name) {
			limits[i].Name = ""
		}
		isTwin := func(l bucket.Limit) bool { return l.Name == "" && l.Per == limits[i].Per }
		if limits[i].Name == "" && slices.ContainsFunc(limits[:i], isTwin) { // the two would share their buckets
			limits = limits[:i]
			break
		}
		names = append(names, limits[i].Name)
	}
	return newRule(t, limits...)
}

// drawName returns printable ASCII with many characters that need an escape.
func drawName(t *rapid.T) string {
	char := rapid.OneOf(rapid.ByteRange(' ', '~'), rapid.SampledFrom([]byte(`"\,;= `)))
	return string(rapid.SliceOfN(char, 0, 64).Draw(t, "name"))
}

func drawCount(t *rapid.T, label string) int64 {
	return rapid.OneOf(
		rapid.Int64Range(0, 1000),
		rapid.SampledFrom([]int64{maxInteger - 1, maxInteger, maxInteger + 1, math.MaxInt64}),
		rapid.Int64Range(0, math.MaxInt64),
	).Draw(t, label)
}

func drawWait(t *rapid.T, label string) time.Duration {
	return time.Duration(rapid.OneOf(
		rapid.Int64Range(0, 1e12),
		rapid.SampledFrom([]int64{0, 1, 1e3, 1e6, 1e9 - 1, 1e9, 1e9 + 1, math.MaxInt64 - 1, math.MaxInt64}),
		rapid.Int64Range(0, math.MaxInt64),
	).Draw(t, label))
}

func TestHeadersOfTheHandlerStay(t *testing.T) {
	own := http.Header{
		"Cache-Control":          {"public, max-age=60"},
		"Content-Type":           {"text/csv"},
		"Etag":                   {`"v1"`},
		"Retry-After":            {"3"},
		"Vary":                   {"Accept", "Origin"},
		"X-Content-Type-Options": {"something"},
	}
	next := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		maps.Copy(w.Header(), own)
		w.WriteHeader(http.StatusAccepted)
	})
	w := send(newLimit(newNode(t), newRule(t, bucket.Limit{Count: 1, Per: time.Minute}), everybody)(next), "POST", "/")
	want := own.Clone()
	want.Set("RateLimit-Policy", `"1 per 1 minute";q=1;w=60`)
	want.Set("RateLimit", `"1 per 1 minute";r=0;t=60`)
	if w.Code != http.StatusAccepted || !reflect.DeepEqual(w.Header(), want) {
		t.Errorf("response = %d %v, want 202 %v", w.Code, w.Header(), want)
	}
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
		t.Errorf("%s, %d used: RateLimit went from %s to %s, want no change", text, used, before, after)
	}
	if during != after {
		t.Errorf("%s, %d used: during the request %s, after %s", text, used, during, after)
	}
}
