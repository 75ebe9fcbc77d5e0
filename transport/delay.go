package transport

import (
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
)

// delayWindow is the period over which delayMeter looks for the fastest frame. It is long enough to
// include an undelayed frame, and short enough that two clocks drift apart by at most 2 ms.
const delayWindow = 10 * time.Second

// driftRatio bounds clock drift: two clocks diverge by at most 1/driftRatio of the elapsed time.
const driftRatio = 5000

// delayMeter estimates how long a frame was delayed on the way: in a queue, in the buffers of a
// kernel, or in a process that was stopped.
//
// A sends a request with 250 ms left, and B is frozen for a second before it reads the frame. A has
// long given up, so B must not charge the request. But B can't compare A's clock with its own.
// Instead it tracks "arrival on B's clock minus departure on A's". The smallest such difference of
// the last two windows counts as no delay, and any excess is the delay of a frame.
//
// Windows are measured on the sender's clock, so frames that were held up for long are still
// compared with those before them. The first frame of a stream always counts as undelayed.
type delayMeter struct {
	// fastest and prevFastest are the smallest differences between a frame's arrival time and its
	// departure time, in the current window and in the previous one.
	fastest, prevFastest time.Duration
	start                clock.Instant // start of this window, on the sender's clock
	started              bool
}

// measure returns the delay of a frame that was sent at the time sent, on the sender's clock,
// and arrived at the time now, on the receiver's clock.
func (d *delayMeter) measure(sent, now clock.Instant) time.Duration {
	took, age := now.Sub(sent), sent.Sub(d.start)
	switch {
	case !d.started:
		*d = delayMeter{fastest: took, prevFastest: took, start: sent, started: true}
	case age > 2*delayWindow:
		// The stream was idle, and the clocks may have drifted apart. Allow for the largest
		// possible drift, or it would look like a delay and make requests expire.
		*d = delayMeter{fastest: took, prevFastest: d.fastest + age/driftRatio, start: sent, started: true}
	case age > delayWindow:
		*d = delayMeter{fastest: took, prevFastest: d.fastest, start: sent, started: true}
	default:
		d.fastest = min(d.fastest, took)
	}
	return took - min(d.fastest, d.prevFastest)
}
