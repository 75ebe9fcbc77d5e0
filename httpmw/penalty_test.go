package httpmw_test

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// RateLimit and the problem document name a penalty that has denied the request. RateLimit-Policy
// never does.
func TestPenalty(t *testing.T) { synctest.Test(t, testPenalty) }

func testPenalty(t *testing.T) {
	h := newLimit(newNode(t), bucket.MustRule("rule", "1/second; penalty banned = 2/hour fixed"), everybody)(silent())
	start := time.Now()
	for i, x := range []struct {
		at                time.Duration
		status            int
		limit, retryAfter string
		problem           string
	}{
		{0, 200, `"1 per 1 second";r=0;t=1`, "", ""},
		{0, 429, `"1 per 1 second";r=0;t=1`, "1", "quota-exceeded"},
		{0, 429, `"banned";r=0;t=3600`, "3600", "abnormal-usage-detected"},
		{10 * time.Second, 429, `"banned";r=0;t=3590`, "3590", "abnormal-usage-detected"},
		{time.Hour, 200, `"1 per 1 second";r=0;t=1`, "", ""},
	} {
		time.Sleep(x.at - time.Since(start))
		w := send(h, "GET", "/")
		if w.Code != x.status || w.Header().Get("RateLimit") != x.limit || w.Header().Get("Retry-After") != x.retryAfter ||
			w.Header().Get("RateLimit-Policy") != `"1 per 1 second";q=1;w=1` {
			t.Errorf("request %d: got %d %v, want %+v", i, w.Code, w.Header(), x)
		}
		if x.problem == "" {
			continue
		}
		var p struct {
			Type     string
			Violated []string `json:"violated-policies"`
		}
		setup.Must(t, json.Unmarshal(w.Body.Bytes(), &p))
		name := "1 per 1 second"
		if x.problem == "abnormal-usage-detected" {
			name = "banned"
		}
		if p.Type != "https://iana.org/assignments/http-problem-types#"+x.problem || !reflect.DeepEqual(p.Violated, []string{name}) {
			t.Errorf("request %d: body = %s, want the type %s and the violated policy %q", i, w.Body, x.problem, name)
		}
	}
}

// Limits.SharedPenalty counts the denials of all routes. It shows only when it denies.
func TestPenaltyOfAGroup(t *testing.T) {
	group := httpmw.New(newNode(t), httpmw.ClientIP()).SharedPenalty("abuse", "1/day")
	fast := group.Rule("fast", "100/hour").Wrap(silent())
	if got := send(fast, "GET", "/").Header().Get("RateLimit-Policy"); got != `"100 per 1 hour";q=100;w=3600` {
		t.Errorf("RateLimit-Policy = %s, want only 100 per 1 hour", got)
	}
	wantStatuses(t, group.Rule("slow", "1/hour").Wrap(silent()), []string{"/"}, 200, 429)
	if w := send(fast, "GET", "/"); w.Code != 429 || !strings.Contains(w.Body.String(), "abnormal-usage-detected") {
		t.Errorf("GET / = %d %s, want 429 with abnormal-usage-detected", w.Code, w.Body)
	}
}

// The algorithm of a penalty says when its tokens come back.
func TestEndOfAPenalty(t *testing.T) {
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

// Equal penalties of two rules have their own buckets.
func TestRulesShareNoPenalty(t *testing.T) {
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

// Each denial takes one token from the penalty, whatever the request costs.
func TestPenaltyOfACost(t *testing.T) {
	h := newLimit(newNode(t), bucket.MustRule("rule", "10/hour fixed; penalty 3/hour fixed"), everybody, httpmw.CostBy(byHeader))(silent())
	for i, x := range []struct {
		cost   string
		status int
	}{{"11", 400}, {"11", 400}, {"1", 200}, {"11", 400}, {"1", 429}} {
		if w := send(h, "GET", "/", "X-Cost", x.cost); w.Code != x.status {
			t.Errorf("request %d: status = %d, want %d", i, w.Code, x.status)
		}
	}
}
