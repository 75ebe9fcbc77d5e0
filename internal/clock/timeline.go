package clock

import (
	"sync"
	"sync/atomic"
	"time"
)

// minJump is the smallest step of the wall clock, and the shortest suspension, that a Timeline
// notices.
const minJump = 50 * time.Millisecond

// Timeline is the time of a node: nanoseconds since its start. It never runs backwards, and steps
// of the wall clock don't move it. Unlike the monotonic clock of package time it counts the time
// for which a Linux machine was suspended. A Timeline is safe for concurrent use.
//
// A step or a suspension changes the offset between the wall clock and the monotonic clock. Each
// call to time.Now reads both clocks, so a Timeline detects the change without a timer.
type Timeline struct {
	clock   *Clock
	started time.Time
	onStep  func(epoch int64, now Instant)

	epoch     atomic.Int64 // the wall clock at time 0
	suspended atomic.Int64 // nanoseconds of suspension since the start

	mu              sync.Mutex    // held by adjust
	suspendedBefore time.Duration // the result of suspendedTime at the start
}

// NewTimeline returns a Timeline at time 0. c may be nil. After a step of the wall clock, the next
// call of Now calls onStep with the new Epoch and the current time. onStep must not call Now.
func NewTimeline(c *Clock, onStep func(epoch int64, now Instant)) *Timeline {
	t := &Timeline{clock: c, started: time.Now(), onStep: onStep, suspendedBefore: c.suspendedTime()}
	t.epoch.Store(c.wallAt(t.started).UnixNano())
	return t
}

// Epoch returns the wall clock at time 0, in nanoseconds since 1970 UTC. It changes with each step.
func (t *Timeline) Epoch() int64 { return t.epoch.Load() }

// Now returns the current time.
func (t *Timeline) Now() Instant {
	now, epoch := t.read()
	if t.hasJumped(epoch) {
		now = t.adjust()
	}
	if t.clock != nil && t.clock.Read != nil {
		return t.clock.Read(now)
	}
	return now
}

// read returns the current time, and the epoch that the current wall clock implies.
func (t *Timeline) read() (now Instant, epoch int64) {
	both := time.Now()
	elapsed := both.Sub(t.started) + time.Duration(t.suspended.Load())
	return Instant(elapsed), t.clock.wallAt(both).UnixNano() - int64(elapsed)
}

func (t *Timeline) hasJumped(epoch int64) bool {
	return time.Duration(epoch-t.epoch.Load()).Abs() >= minJump
}

// adjust accounts for a suspension or a step of the wall clock, and returns the current time.
func (t *Timeline) adjust() (now Instant) {
	t.mu.Lock()
	defer t.mu.Unlock()
	suspended := t.clock.suspendedTime() - t.suspendedBefore
	if suspended-time.Duration(t.suspended.Load()) >= minJump/2 { // ignore measurement noise
		t.suspended.Store(int64(suspended))
	}
	// Read again: a concurrent call may have adjusted already, or the thread may have been
	// preempted between reading the two clocks.
	now, epoch := t.read()
	if t.hasJumped(epoch) {
		t.onStep(epoch, now) // until the epoch is stored, other callers of Now see the jump, and wait for t.mu
		t.epoch.Store(epoch)
		now, _ = t.read()
	}
	return now
}
