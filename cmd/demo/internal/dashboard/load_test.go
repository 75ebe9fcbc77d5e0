package dashboard

import (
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
		{"a split that lasts", func(ob *overshootBound) { ob.recordSplit(5 * second) }, 2 * (20 + 50), "split for 5.0 s"},
		{"a split that has ended", func(ob *overshootBound) {
			ob.recordSplit(2 * second)
			ob.recordSplit(3 * second) // no effect
			ob.observe(4*second, 0, true)
			ob.recordHeal()
			ob.observe(4*second, 0, false)
			ob.observe(5*second, 0, true)
		}, 2 * (20 + 30), "split for 3.0 s"},
		{"two splits", func(ob *overshootBound) {
			for _, at := range []time.Duration{1, 4} {
				ob.recordSplit(at * second)
				ob.recordHeal()
				ob.observe((at+1)*second, 0, true)
			}
		}, 2 * (40 + 20), "split for 2.0 s"},
		{"a silent owner", func(ob *overshootBound) { ob.recordTakeover(5 * second); ob.observe(6*second, 0, true) }, 2 * (20 + 10), "silent for 1.0 s"},
		{"a silent owner that has crashed", func(ob *overshootBound) {
			ob.recordCrash(4*second, 33, promise.CopyDelay)
			ob.recordTakeover(5 * second)
		}, 3, "killed"},
		{"a silent owner on the other side of a split", func(ob *overshootBound) { ob.recordSplit(10 * second); ob.recordTakeover(10 * second) }, 2 * 20, "split"},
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
			ob.observe(time.Duration(i+1)*second, (i+1)*10, true)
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
	last.observe(second, 10, true)
	last.recordCrash(2*second, 30, promise.CopyDelay)
	ob := newOvershootBound(bound, 2)
	ob.inheritFaults(last, 3*second)
	ob.recordTakeover(4 * second)
	if most, reasons := ob.maxOvershoot(5 * second); most != 0 || reasons != nil {
		t.Errorf("bound after a crash = %d, %q; want 0 and no reasons", most, reasons)
	}
	last.recordSplit(5 * second)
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
	for want, change := range map[string]func(*loadForm){
		"rate 0 is":               func(f *loadForm) { f.Rate = 0 },
		"users -1 is":             func(f *loadForm) { f.Users = -1 },
		"users 1001 is":           func(f *loadForm) { f.Users = 1001 },
		"limit: bucket: ":         func(f *loadForm) { f.Limit = "ten" },
		"has 2 limits":            func(f *loadForm) { f.Limit = "1/second; 5/minute" },
		"is above 1000000":        func(f *loadForm) { f.Limit = "1000001/second" },
		"limit: 2 concurrent":     func(f *loadForm) { f.Limit = "2 concurrent" },
		"limit: 2 per 1 month ca": func(f *loadForm) { f.Limit = "2 per month calendar" },
	} {
		f := good
		change(&f)
		if _, _, err := f.parse(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v; want %q", f, err, want)
		}
	}
}
