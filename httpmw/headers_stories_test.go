package httpmw_test

import (
	"math"
	"net/http"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// exchange is one request of a story with the expected response.
type exchange struct {
	at         time.Duration
	status     int
	limit      string // RateLimit
	retryAfter string // "" if the header must be missing
}

func TestStories(t *testing.T) {
	const (
		s     = time.Second
		ok    = http.StatusOK
		never = ""
	)
	for _, story := range []struct {
		name      string
		limits    []bucket.Limit
		policy    string
		exchanges []exchange
	}{
		{"three per minute", []bucket.Limit{{Count: 3, Per: time.Minute}}, `"3 per 1 minute";q=3;w=60`, []exchange{
			{0, ok, `"3 per 1 minute";r=2;t=20`, ""},
			{0, ok, `"3 per 1 minute";r=1;t=20`, ""},
			{0, ok, `"3 per 1 minute";r=0;t=20`, ""},
			{0, 429, `"3 per 1 minute";r=0;t=20`, "20"},
			{1, 429, `"3 per 1 minute";r=0;t=20`, "20"}, // 19.999999999 s
			{1 * s, 429, `"3 per 1 minute";r=0;t=19`, "19"},
			{20*s - 1, 429, `"3 per 1 minute";r=0;t=1`, "1"},
			{20 * s, ok, `"3 per 1 minute";r=0;t=20`, ""}, // denials took nothing
			{500 * s, ok, `"3 per 1 minute";r=2;t=20`, ""},
		}},
		{"waits are rounded up", []bucket.Limit{{Count: 7, Per: time.Minute, Burst: 1}}, `"7 per 1 minute burst 1";q=7;w=60`, []exchange{
			{0, ok, `"7 per 1 minute burst 1";r=0;t=9`, ""},
			{0, 429, `"7 per 1 minute burst 1";r=0;t=9`, "9"}, // 8.57 s
			{9 * s, ok, `"7 per 1 minute burst 1";r=0;t=9`, ""},
		}},
		{"nothing may pass", []bucket.Limit{{Count: 0, Per: time.Hour}}, `"0 per 1 hour";q=0;w=3600`, []exchange{
			{0, 429, `"0 per 1 hour";r=0`, never},
			{500 * s, 429, `"0 per 1 hour";r=0`, never},
		}},
		{"several limits", []bucket.Limit{{Count: 2, Per: s}, {Name: "slow", Count: 3, Per: time.Minute}},
			`"2 per 1 second";q=2;w=1, "slow";q=3;w=60`, []exchange{
				{0, ok, `"2 per 1 second";r=1;t=1`, ""}, // has a smaller share left than "slow"
				{0, ok, `"2 per 1 second";r=0;t=1`, ""},
				{0, 429, `"2 per 1 second";r=0;t=1`, "1"},
				{1 * s, ok, `"slow";r=0;t=19`, ""},
				{1 * s, 429, `"slow";r=0;t=19`, "19"}, // has denied the request; the other limit has a token
				{20 * s, ok, `"slow";r=0;t=20`, ""},
			}},
		{"a name to be escaped", []bucket.Limit{{Name: `say "hi", \o/`, Count: 1, Per: time.Minute}}, `"say \"hi\", \\o/";q=1;w=60`, []exchange{
			{0, ok, `"say \"hi\", \\o/";r=0;t=60`, ""},
			{0, 429, `"say \"hi\", \\o/";r=0;t=60`, "60"},
		}},
		{"windows below a second", []bucket.Limit{{Count: 5, Per: 100 * time.Millisecond}, {Count: 1, Per: 1500 * time.Millisecond}},
			`"5 per 100ms";q=5;w=1, "1 per 1.5s";q=1;w=2`, []exchange{
				{0, ok, `"1 per 1.5s";r=0;t=2`, ""},
				{0, 429, `"1 per 1.5s";r=0;t=2`, "2"},
				{1500 * time.Millisecond, ok, `"1 per 1.5s";r=0;t=2`, ""},
			}},
		{"a count beyond 15 digits", []bucket.Limit{{Name: "huge", Count: math.MaxInt64, Per: s}}, `"huge";q=999999999999999;w=1`, []exchange{
			{0, ok, `"huge";r=999999999999999;t=1`, ""},
		}},
		{"16 digits", []bucket.Limit{{Name: "huge", Count: 1e15, Per: 1000 * s}}, `"huge";q=999999999999999;w=1000`, []exchange{
			{0, ok, `"huge";r=999999999999999;t=1`, ""},
		}},
		{"15 digits", []bucket.Limit{{Name: "large", Count: 999_999_999_999_999, Per: 1000 * s}}, `"large";q=999999999999999;w=1000`, []exchange{
			{0, ok, `"large";r=999999999999998;t=1`, ""},
		}},
		{"the longest window", []bucket.Limit{{Count: math.MaxInt64, Per: math.MaxInt64, Burst: 1}},
			`"9223372036854775807 per 2562047h47m16.854775807s burst 1";q=999999999999999;w=9223372037`, []exchange{
				{0, ok, `"9223372036854775807 per 2562047h47m16.854775807s burst 1";r=0;t=1`, ""},
			}},
	} {
		t.Run(story.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { checkStory(t, story.limits, story.policy, story.exchanges) })
		})
	}
}

func checkStory(t *testing.T, limits []bucket.Limit, policy string, exchanges []exchange) {
	h := newLimit(newNode(t), newRule(t, limits...), everybody)(silent())
	start := time.Now()
	for i, x := range exchanges {
		time.Sleep(x.at - time.Since(start))
		w := send(h, "GET", "/")
		want := http.Header{"Ratelimit-Policy": {policy}, "Ratelimit": {x.limit}}
		if x.status == http.StatusTooManyRequests {
			want.Set("Cache-Control", "no-store")
			want.Set("Content-Type", "application/problem+json")
			want.Set("X-Content-Type-Options", "nosniff")
		}
		if x.retryAfter != "" {
			want.Set("Retry-After", x.retryAfter)
		}
		if w.Code != x.status || !reflect.DeepEqual(w.Header(), want) {
			t.Errorf("request %d at %v:\n got %d %v\nwant %d %v", i, x.at, w.Code, w.Header(), x.status, want)
		}
		checkFields(t, w.Header())
	}
}
