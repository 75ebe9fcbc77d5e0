package admin

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/cluster"
)

// Simulated time has no run queue, so these states are made by hand.
func TestFirstLineInAnOverload(t *testing.T) {
	for _, tt := range []struct {
		delay  time.Duration
		recent cluster.RecentStatus
		want   string
	}{
		{delay: 90 * time.Millisecond, want: "Healthy"},
		{delay: time.Second, want: "Degraded"},
		{recent: cluster.RecentStatus{Decisions: 1000, Degraded: 700}, want: "Degraded"},
		{recent: cluster.RecentStatus{Decisions: 1000, Degraded: 1}, want: "Healthy"},
		{recent: cluster.RecentStatus{Decisions: 1000, Degraded: 1, QueueFull: 1}, want: "Degraded"},
	} {
		s := status{
			cluster.Status{Members: []cluster.Member{{Reachable: true, Agrees: true}, {Reachable: true, Agrees: true}}, Recent: tt.recent},
			cluster.Metrics{Ready: true, SchedulingDelay: tt.delay, ForgivenTokens: 1},
		}
		if h := healthOf(&s, enforcement{}); h.Title != tt.want || len(h.Notices) > 0 {
			t.Errorf("healthOf(%+v) = %+v, want title %q and no notices", tt, h, tt.want)
		}
	}
}
