package dashboard

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/loadtest"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

// At the time 10 s, most returns what the guarantees allow for 2 keys with 10/second burst 20.
func TestGuarantee(t *testing.T) {
	const second = time.Second
	for _, tt := range []struct {
		name   string
		happen func(*overshootBound)
		most   int64
		reason string
	}{
		{"nothing", func(ob *overshootBound) {}, 0, ""},
		{"a crash", func(ob *overshootBound) { ob.recordCrash(5*second, 52, promise.CopyDelay) }, 52 - 40, "killed"},
		{"a crash before a new standby had its copy", func(ob *overshootBound) { ob.recordCrash(5*second, 52, 4*second) }, 52 - 10, "killed"},
		{"a crash after a longer lag", func(ob *overshootBound) { ob.recordCrash(5*second, 52, time.Minute) }, 52, "killed"},
		{"a split that lasts", func(ob *overshootBound) { ob.observe(5*second, 0, split) }, 2 * (20 + 50), "split, so for 5.0 s"},
		{"a split that has ended", func(ob *overshootBound) {
			for i, u := range []unity{split, apart, changing, settled} {
				ob.observe(time.Duration(2+i)*second, 0, u)
			}
		}, 2 * (20 + 30), "split, so for 3.0 s"},
		{"two splits", func(ob *overshootBound) {
			for _, at := range []time.Duration{1, 4} {
				ob.observe(at*second, 0, split)
				ob.observe((at+1)*second, 0, settled)
			}
		}, 2 * (40 + 20), "split, so for 2.0 s"},
		{"replicas that don't know each other", func(ob *overshootBound) { ob.observe(5*second, 0, apart) }, 2 * (20 + 50), "lost each other"},
		{"lost copies, reported in two parts", func(ob *overshootBound) {
			ob.recordMembershipChange(promise.Facts{Starts: 1, Replicas: 2})
			ob.recordLostCopies()
			ob.recordLostCopies()
		}, 2 * 20, "No copy"},
		{"a silent owner", func(ob *overshootBound) { ob.recordTakeover(5 * second); ob.observe(6*second, 0, settled) }, 2 * (20 + 10), "silent, so for 1.0 s"},
		{"a silent owner that has crashed", func(ob *overshootBound) {
			ob.recordCrash(4*second, 33, promise.CopyDelay)
			ob.recordTakeover(5 * second)
		}, 3, "killed"},
		{"a silent owner on the other side of a split", func(ob *overshootBound) { ob.observe(10*second, 0, split); ob.recordTakeover(10 * second) }, 2 * 20, "split"},
		{"a degraded admission", func(ob *overshootBound) { ob.recordDegraded(second) }, 1, "in its place"},
		{"a standby after a crash", func(ob *overshootBound) { ob.recordCrash(second, 3, promise.CopyDelay); ob.recordDegraded(2 * second) }, 3 + 1, "in its place"},
		{"two silences with more admissions than the table permits", func(ob *overshootBound) {
			for _, at := range []time.Duration{2, 3, 7} {
				for range 100 {
					ob.recordDegraded(at * second)
				}
			}
		}, 2*(MaxReplicaNumber+10) + 2*MaxReplicaNumber, "in its place"},
	} {
		ob := newOvershootBound(loadtest.Bound{Count: 10, Per: second, Burst: 20}, 2)
		for i := range int64(4) {
			ob.observe(time.Duration(i+1)*second, (i+1)*10, settled)
		}
		tt.happen(ob)
		most, reasons := ob.maxOvershoot(10 * second)
		if most != tt.most || !strings.Contains(strings.Join(reasons, "; "), tt.reason) || (most == 0) != (reasons == nil) {
			t.Errorf("%s: at most %d, %q; want %d, %q", tt.name, most, reasons, tt.most, tt.reason)
		}
	}
}

// A new count goes on with a split and with the time after a crash, and forgets what was before.
func TestGuaranteeGoesOn(t *testing.T) {
	const second = time.Second
	bound := loadtest.Bound{Count: 10, Per: second, Burst: 20}
	last := newOvershootBound(bound, 2)
	last.observe(second, 10, settled)
	last.recordCrash(2*second, 30, promise.CopyDelay)
	ob := newOvershootBound(bound, 2)
	ob.inheritFaults(last, 3*second)
	ob.recordTakeover(4 * second)
	if most, reasons := ob.maxOvershoot(5 * second); most != 0 || reasons != nil {
		t.Errorf("bound after a crash = %d, %q; want 0 and no reasons", most, reasons)
	}
	last.observe(5*second, 30, split)
	ob = newOvershootBound(bound, 2)
	ob.inheritFaults(last, 8*second)
	if most, _ := ob.maxOvershoot(10 * second); most != 2*(20+20) {
		t.Errorf("bound during a split = %d, want 80", most)
	}
}

func TestLoadForm(t *testing.T) {
	good := loadForm{Users: 5, Rate: 100, Limit: "20/second burst 30"}
	l, b, err := good.parse()
	if err != nil || l.Burst != 30 || b.Burst != 30 {
		t.Errorf("parse() = %+v, %+v, %v; want a limit and a bound with burst 30", l, b, err)
	}
	for _, tt := range []struct {
		form        loadForm
		field, text string
	}{
		{loadForm{Users: 5, Rate: 0, Limit: "1/second"}, "rate", "Enter from 1 to"},
		{loadForm{Users: -1, Rate: 1, Limit: "1/second"}, "users", "1 to 1000 users"},
		{loadForm{Users: 1001, Rate: 1, Limit: "1/second"}, "users", "1 to 1000 users"},
		{loadForm{Users: 1, Rate: 1, Limit: ""}, "limit", "Enter a limit. Try"},
		{loadForm{Users: 1, Rate: 1, Limit: " \t"}, "limit", "Enter a limit. Try"},
		{loadForm{Users: 1, Rate: 1, Limit: "ten"}, "limit", `"ten" isn't a limit: expected a count`},
		{loadForm{Users: 1, Rate: 1, Limit: "50/second; slack 10"}, "limit", "For slack, use its switch"},
		{loadForm{Users: 1, Rate: 1, Limit: "2000/hour log"}, "limit", "at most 1024 tokens"},
		{loadForm{Users: 1, Rate: 1, Limit: "5/minuet"}, "limit", `month or year, not "minuet"`},
		{loadForm{Users: 1, Rate: 1, Limit: "1/second; 5/minute"}, "limit", "has 2 limits"},
		{loadForm{Users: 1, Rate: 1, Limit: "1000001/second"}, "limit", "up to 1000000"},
		{loadForm{Users: 1, Rate: 1, Limit: "2 concurrent"}, "limit", "can't check"},
		{loadForm{Users: 1, Rate: 1, Limit: "2 per month calendar"}, "limit", "can't check"},
		{loadForm{Users: 1, Rate: 1, Limit: "1/second", Slack: true}, "slack", "Slack needs"},
		{loadForm{Users: 1, Rate: 1, Limit: "10/second log", Slack: true}, "slack", "Slack needs"},
		{loadForm{Users: 1, Rate: 1, Limit: "10/second leaky burst 10", Slack: true}, "slack", "Slack needs"},
	} {
		var got fieldError
		if _, err := newLoad(nil, tt.form, 0); !errors.As(err, &got) || got.field != tt.field || !strings.Contains(got.text, tt.text) {
			t.Errorf("newLoad(%+v) = %v, want %q for the field %s", tt.form, err, tt.text, tt.field)
		}
	}
}

// A bucket that has forgotten charges may spend them after "Count again", until it would be full anyway.
func TestForgottenTokensOutliveTheCount(t *testing.T) {
	bound := loadtest.Bound{Count: 10, Per: time.Minute, Burst: 10}
	last := newOvershootBound(bound, 2)
	last.recordCrash(time.Second, 15, promise.CopyDelay)
	last.observe(time.Second, 15, settled)
	for now, want := range map[time.Duration]int64{2 * time.Second: 15 - 4, 2 * time.Minute: 0} {
		ob := newOvershootBound(bound, 2)
		ob.inheritForgottenTokens(last, 4, now)
		if most, _ := ob.maxOvershoot(now); most != want {
			t.Errorf("bound of a count that begins at %v = %d, want %d", now, most, want)
		}
	}
}
