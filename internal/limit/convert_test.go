package limit

import (
	"testing"
	"time"
)

// After a change, aligned windows and calendars end when their new numbers say. If only the
// Count changes, a window keeps its end, though the clocks of replicas differ.
func TestConvertFixedWindows(t *testing.T) {
	hourly := newPart(t, Spec{Kind: FixedWindow, Aligned: true, Count: 10, Per: int64(time.Hour)})
	tokyo := Spec{Kind: FixedWindow, Calendar: true, Count: 10, Per: int64(day), Zone: "Asia/Tokyo"}
	daily := newPart(t, tokyo)
	tokyo.Count = 20
	raised := newPart(t, tokyo)
	now := Time{Wall: parseTime(t, "2026-05-01T12:10:00Z").UnixNano()}
	clockAhead := Time{Wall: parseTime(t, "2026-05-01T15:00:01Z").UnixNano()}
	for name, c := range map[string]struct {
		from, to *Part
		t        Time
		reset    time.Duration
	}{
		"to a calendar":         {hourly, daily, now, 170 * time.Minute},
		"to aligned windows":    {daily, hourly, now, 50 * time.Minute},
		"another Count":         {daily, raised, now, 170 * time.Minute},
		"another Count, behind": {daily, raised, clockAhead, 170 * time.Minute},
	} {
		s := c.to.Convert(c.from.Charge(State{}, 4, now), c.from, c.t)
		if remaining, reset := c.to.Left(s, c.t); remaining != c.to.Spec.Count-4 || reset != int64(c.reset) {
			t.Errorf("%s: Left() = %d, %v; want %d, %v", name, remaining, time.Duration(reset), c.to.Spec.Count-4, c.reset)
		}
	}
}
