package dashboard

import (
	"fmt"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/size"
)

const chartUsers = 2

// If a limit lets the requests of many seconds pass at once, the chart shows the sums of a minute.
// They stay below its line. Users who are denied have reached the line, and for the others it is
// what the checker allows an unused key in a minute, however long the load has run.
func TestChartOfLongLimits(t *testing.T) {
	size.Long(t)
	for _, tt := range []struct {
		limit            string
		unused, overused float64 // the line for each user, below and above the limit
	}{
		{"120/minute", 239, 120},
		{"120/minute leaky burst 60", 179, 120},
		{"120/minute fixed", 120, 120},
		{"120/minute fixed aligned", 240, 120},
		{"120/minute sliding", 120, 120},
		{"120/minute log", 120, 120},
		{"30/15s fixed", 120, 120},
	} {
		for rate, want := range map[int]float64{1: tt.unused, 10: tt.overused} {
			t.Run(fmt.Sprint(tt.limit, " at ", rate), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					d := New(newFakeCluster(t, 1))
					defer d.Close()
					if status, body := post(d, "/api/load", string(encode(loadForm{Users: chartUsers, Rate: rate, Limit: tt.limit})), nil); status != 200 {
						t.Fatal(body)
					}
					defer d.open()()
					for range 5 {
						time.Sleep(65 * time.Second) // ends when the users have used a clock minute up
						checkSumsBelowLine(t, d.shown().Points)
					}
					s := d.shown()
					got := s.lastPoint().Minute
					if s.Load.Over != 0 || got.Most < chartUsers*(want-2) || got.Most > chartUsers*(want+2) {
						t.Errorf("after five minutes, the line is at %v, and %d are over the limit; want %v and 0", got.Most, s.Load.Over, chartUsers*want)
					}
					if isDenied := got.Denied > 0; isDenied && float64(got.allAllowed()) < 0.97*got.Most {
						t.Errorf("users are denied at %d, far below the line at %v", got.allAllowed(), got.Most)
					}
				})
			})
		}
	}
}

func TestLastMinuteLeavesEarlierRequestsOut(t *testing.T) {
	before := point{Time: 10_000, counts: counts{Sent: 100, Allowed: map[int]int64{1: 30}, Denied: 60, Most: 40}}
	now := point{Time: 70_000, counts: counts{Sent: 700, Allowed: map[int]int64{1: 90}, Denied: 600, Most: 100}}
	want := counts{Sent: 600, Allowed: map[int]int64{1: 60}, Denied: 540, Most: 70}
	if got := (chart{before}).lastMinute(now, 80); !reflect.DeepEqual(got, want) {
		t.Errorf("lastMinute() = %+v, want %+v", got, want)
	}
}

func checkSumsBelowLine(t *testing.T, points []point) {
	t.Helper()
	for _, p := range points {
		// A request at the very instant of a point can fall on either side of it.
		if float64(p.Minute.allAllowed()) > p.Minute.Most+chartUsers {
			t.Fatalf("the sums at %d ms are above their line: %+v", p.Time, p.Minute)
		}
	}
}
