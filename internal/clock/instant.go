package clock

import (
	"math"
	"time"
)

// Instant is a point on the [Timeline] of a node, in nanoseconds since its start. It is negative
// for events before the start. Compare Instants with the usual operators.
//
// Each node has its own Timeline, so replicas send each other durations instead.
type Instant int64

// Never is later than all other Instants.
const Never Instant = math.MaxInt64

// Add returns t + d. The result must be within 292 years of the start.
func (t Instant) Add(d time.Duration) Instant { return t + Instant(d) }

// Sub returns the time from u to t.
func (t Instant) Sub(u Instant) time.Duration { return time.Duration(t - u) }
