// Package clock provides a node's monotonic time, the [Timeline], and points in that time, of type
// [Instant].
//
// The package also lets the simulator step the wall clock of one node, and pause that node's background
// loops. The simulator passes a [Clock] in the context of cluster.Start. Everywhere else the Clock is nil,
// which stands for the clock of the operating system.
//
// A node reads the wall clock only through [Clock.Wall]. It measures durations with package time.
package clock

import (
	"context"
	"sync/atomic"
	"time"
)

// Clock simulates the wall clock and the pauses of one process. It is safe for concurrent use.
type Clock struct {
	// Read, if set, replaces each result of [Timeline.Now]. Set it before the Clock is used.
	Read func(now Instant) Instant

	wallOffset atomic.Int64                  // the sum of all steps and suspensions
	suspended  atomic.Int64                  // the sum of all suspensions
	resumed    atomic.Pointer[chan struct{}] // closed at the end of the pause; nil while the process runs
}

type contextKey struct{}

// With returns a context that carries c.
func With(ctx context.Context, c *Clock) context.Context {
	return context.WithValue(ctx, contextKey{}, c)
}

// From returns the Clock of a context, or nil.
func From(ctx context.Context) *Clock {
	c, _ := ctx.Value(contextKey{}).(*Clock)
	return c
}

// Wall returns the time of the wall clock, without a monotonic reading. c may be nil.
func (c *Clock) Wall() time.Time { return c.wallAt(time.Now()) }

func (c *Clock) wallAt(now time.Time) time.Time {
	now = now.Round(0)
	if c == nil {
		return now
	}
	return now.Add(time.Duration(c.wallOffset.Load()))
}

// Step sets the wall clock forwards, or backwards if d is negative. The monotonic clock doesn't
// change.
func (c *Clock) Step(d time.Duration) { c.wallOffset.Add(int64(d)) }

// Suspend simulates a machine that has slept for d. The wall clock and a Timeline jump ahead by d, but the
// monotonic clock and the timers of package time don't.
func (c *Clock) Suspend(d time.Duration) {
	c.suspended.Add(int64(d))
	c.Step(d)
}

// suspendedTime returns the total time for which the machine was suspended, plus a constant. c may
// be nil.
func (c *Clock) suspendedTime() time.Duration {
	if c == nil {
		return machineSuspended()
	}
	return time.Duration(c.suspended.Load())
}

// Pause makes WaitWhilePaused block until Resume. The wall clock and the monotonic clock keep
// running, as after SIGSTOP. A second call has no effect.
func (c *Clock) Pause() {
	resumed := make(chan struct{})
	c.resumed.CompareAndSwap(nil, &resumed)
}

// Resume ends a pause.
func (c *Clock) Resume() {
	if resumed := c.resumed.Swap(nil); resumed != nil {
		close(*resumed)
	}
}

// WaitWhilePaused blocks while the Clock of ctx is paused, or until ctx ends. The caller must hold no lock.
// In testing/synctest, time stands still while a goroutine waits for a mutex, so the pause would never end.
func WaitWhilePaused(ctx context.Context) {
	c := From(ctx)
	if c == nil {
		return
	}
	if resumed := c.resumed.Load(); resumed != nil {
		select {
		case <-*resumed:
		case <-ctx.Done():
		}
	}
}
