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
// After a step and after a suspension, the wall clock and the monotonic clock have another
// distance. One call of time.Now reads both, so a Timeline needs no timer to notice.
type Timeline struct {
	clock   *Clock
	started time.Time
	stepped func(epoch int64, now Instant)

	epoch     atomic.Int64 // the wall clock at time 0
	suspended atomic.Int64 // since the start

	mu              sync.Mutex    // held by adjust
	suspendedBefore time.Duration // from the boot to the start
}

// NewTimeline returns a Timeline at time 0. c may be nil. After a step of the wall clock, the next
// call of Now calls stepped with the new Epoch and the time. stepped must not call Now.
func NewTimeline(c *Clock, stepped func(epoch int64, now Instant)) *Timeline {
	t := &Timeline{clock: c, started: time.Now(), stepped: stepped, suspendedBefore: c.suspendedTime()}
	t.epoch.Store(c.wallAt(t.started).UnixNano())
	return t
}

// Epoch returns the wall clock at time 0, in nanoseconds since 1970 UTC. It changes with each step.
func (t *Timeline) Epoch() int64 { return t.epoch.Load() }

// Now returns the present time.
func (t *Timeline) Now() Instant {
	now, epoch := t.read()
	if !t.hasJumped(epoch) {
		return now
	}
	return t.adjust()
}

// read returns the time, and the epoch that follows from the wall clock.
func (t *Timeline) read() (now Instant, epoch int64) {
	both := time.Now()
	elapsed := both.Sub(t.started) + time.Duration(t.suspended.Load())
	return Instant(elapsed), t.clock.wallAt(both).UnixNano() - int64(elapsed)
}

func (t *Timeline) hasJumped(epoch int64) bool {
	return time.Duration(epoch-t.epoch.Load()).Abs() >= minJump
}

// adjust finds out whether the machine was suspended or the wall clock was stepped.
func (t *Timeline) adjust() (now Instant) {
	t.mu.Lock()
	defer t.mu.Unlock()
	suspended := t.clock.suspendedTime() - t.suspendedBefore
	if suspended-time.Duration(t.suspended.Load()) >= minJump/2 { // less is an error of measurement
		t.suspended.Store(int64(suspended))
	}
	// Read again: another call may have been faster, or the thread may have lost its core between
	// the two clocks.
	now, epoch := t.read()
	if t.hasJumped(epoch) {
		t.stepped(epoch, now) // first, so that other callers of Now wait for it
		t.epoch.Store(epoch)
		now, _ = t.read()
	}
	return now
}
