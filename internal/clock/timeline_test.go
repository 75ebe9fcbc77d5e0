package clock

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestTimelineTellsStepsFromSuspensions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Clock
		var steps []time.Duration
		start := c.Wall().UnixNano()
		line := NewTimeline(&c, func(epoch int64, _ Instant) { steps = append(steps, time.Duration(epoch-start)) })
		for _, event := range []struct {
			step, suspension, now time.Duration
		}{
			{0, 0, time.Second},
			{6 * time.Hour, 0, 2 * time.Second},
			{0, time.Hour, time.Hour + 3*time.Second},
			{-7 * time.Hour, time.Hour, 2*time.Hour + 4*time.Second},
			{time.Millisecond, 0, 2*time.Hour + 5*time.Second},
		} {
			c.Step(event.step)
			c.Suspend(event.suspension)
			time.Sleep(time.Second)
			if now := time.Duration(line.Now()); now != event.now {
				t.Errorf("after %+v: Now() = %v, want %v", event, now, event.now)
			}
		}
		if want := []time.Duration{6 * time.Hour, -time.Hour}; !slices.Equal(steps, want) {
			t.Errorf("the epoch moved by %v, want %v", steps, want)
		}
	})
}

// The kernel's two clocks keep their distance while the machine runs.
func TestMachineSuspended(t *testing.T) {
	before := machineSuspended()
	time.Sleep(2 * minJump)
	if d := machineSuspended() - before; d.Abs() >= minJump {
		t.Errorf("machineSuspended() changed by %v during a sleep, want less than %v", d, minJump)
	}
}
