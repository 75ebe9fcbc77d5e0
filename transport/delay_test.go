package transport

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
)

func TestDelayOfFrames(t *testing.T) {
	const fast = 100 * time.Microsecond // the way without a delay
	type frame struct{ sent, arrived, delay time.Duration }
	for _, tt := range []struct {
		name   string
		frames []frame
	}{
		{"the first frame", []frame{{0, fast, 0}}},
		{"no delay", []frame{{0, fast, 0}, {10 * ms, 10*ms + fast, 0}, {time.Hour, time.Hour + fast, 0}}},
		{"a slow first frame", []frame{{0, fast + ms, 0}, {10 * ms, 10*ms + fast, 0}, {20 * ms, 20*ms + fast + ms, ms}}},
		{"several frames of one delay", []frame{
			{0, fast, 0},
			{10 * ms, 60*ms + fast, 50 * ms},
			{20 * ms, 60*ms + fast, 40 * ms},
			{60 * ms, 60*ms + fast, 0},
		}},
		{"a delay longer than any window", []frame{
			{0, fast, 0},
			{10 * ms, 50*time.Second + fast, 50*time.Second - 10*ms},
			{20 * ms, 50*time.Second + fast, 50*time.Second - 20*ms},
			{50 * time.Second, 50*time.Second + fast, 0},
			{50*time.Second + ms, 50*time.Second + fast + 2*ms, ms},
		}},
		{"a delay over the end of a window", []frame{
			{0, fast, 0},
			{9 * time.Second, 12*time.Second + fast, 3 * time.Second},
			{11 * time.Second, 12*time.Second + fast, time.Second},
			{13 * time.Second, 13*time.Second + fast, 0},
		}},
		{"a longer way, which counts as normal after two windows", []frame{
			{0, fast, 0},
			{5 * time.Second, 5*time.Second + fast + 3*ms, 3 * ms},
			{11 * time.Second, 11*time.Second + fast + 3*ms, 3 * ms},
			{22 * time.Second, 22*time.Second + fast + 3*ms, 0},
		}},
		{"a delay after a pause", []frame{
			{0, fast, 0},
			{50 * time.Second, time.Minute + fast, 10*time.Second - 10*ms},
		}},
		{"a long pause", []frame{
			{0, fast, 0},
			{time.Hour, time.Hour + fast + ms, 0},
			{time.Hour + ms, time.Hour + ms + fast, 0},
			{time.Hour + 2*ms, time.Hour + 2*ms + fast + ms, ms},
		}},
	} {
		for _, ahead := range []time.Duration{0, time.Hour, -time.Hour, 40 * 365 * 24 * time.Hour} {
			var d delayMeter
			for i, f := range tt.frames {
				if got := d.measure(clock.Instant(f.sent), clock.Instant(f.arrived+ahead)); got != f.delay {
					t.Errorf("%s, receiver's clock %v ahead: frame %d has a delay of %v, want %v", tt.name, ahead, i, got, f.delay)
				}
			}
		}
	}
}

// Clocks that drift apart look like a delay, but a small one.
func TestDelayWithDriftingClocks(t *testing.T) {
	const drift = 200 * time.Microsecond // in a second
	for _, sign := range []time.Duration{1, -1} {
		for _, gap := range []time.Duration{10 * ms, time.Second, delayWindow, delayWindow + 1, 2 * delayWindow, 21 * time.Second, time.Hour} {
			var d delayMeter
			for sent := time.Duration(0); sent < 24*time.Hour && sent < 10_000*gap; sent += gap {
				arrived := sent + sign*sent/time.Second*drift
				if got := d.measure(clock.Instant(sent), clock.Instant(arrived)); got < 0 || got > 3*drift*(delayWindow/time.Second) {
					t.Fatalf("a frame every %v: measure() = %v after %v, want between 0 and the drift of three windows", gap, got, sent)
				}
			}
		}
	}
}
