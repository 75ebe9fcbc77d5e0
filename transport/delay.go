package transport

import (
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
)

// delayWindow is the time for which the fastest frame is remembered. The time is long enough to
// see a fast frame, and short enough for the drift between two clocks: at most 200 µs in a
// second.
const delayWindow = 10 * time.Second

// driftRatio is the time in which two clocks drift apart by one unit at most.
const driftRatio = 5000

// delayMeter estimates how long a frame was delayed on the way: in a queue, in the buffers of a
// kernel, or in a process that was stopped. The clocks of the two ends have different origins,
// so only differences count. The fastest frame of the last two windows counts as undelayed.
//
// A window is measured on the sender's clock. So the frames after a long delay are compared with
// the frames before the delay. After two windows without a frame the drift could look like a
// delay, so the largest possible drift is taken off. Only the first frame always counts as undelayed.
type delayMeter struct {
	fastest, before time.Duration // receiver's minus sender's clock, in this window and the last
	start           clock.Instant // of this window, on the sender's clock
	started         bool
}

// measure returns the delay of a frame that was sent at the time sent, on the sender's clock,
// and arrived at the time now, on the receiver's clock.
func (d *delayMeter) measure(sent, now clock.Instant) time.Duration {
	took, age := now.Sub(sent), sent.Sub(d.start)
	switch {
	case !d.started:
		*d = delayMeter{fastest: took, before: took, start: sent, started: true}
	case age > 2*delayWindow:
		*d = delayMeter{fastest: took, before: d.fastest + age/driftRatio, start: sent, started: true}
	case age > delayWindow:
		*d = delayMeter{fastest: took, before: d.fastest, start: sent, started: true}
	default:
		d.fastest = min(d.fastest, took)
	}
	return took - min(d.fastest, d.before)
}
