// Package idle lets a goroutine sleep until there is work.
//
//	work := idle.NewSignal()
//	go func() {
//		for idle.Wait(ctx, work) {
//			// look at the state
//		}
//	}()
//	work.Send() // after each change of the state
package idle

import (
	"context"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
)

// Signal wakes a goroutine. Several signals during the work wake the goroutine only once.
type Signal chan struct{}

// NewSignal returns a Signal that was not sent yet.
func NewSignal() Signal { return make(Signal, 1) }

// Send never waits. The state must have changed before.
func (s Signal) Send() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// Wait waits until c receives. The result is false if ctx has ended.
func Wait(ctx context.Context, c <-chan struct{}) bool {
	select {
	case <-ctx.Done():
	case <-c:
	}
	clock.Hold(ctx)
	return ctx.Err() == nil
}

// WaitAtMost waits until c receives, but not longer than d. The result is false if ctx has ended.
func WaitAtMost(ctx context.Context, c <-chan struct{}, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-c:
	case <-time.After(d):
	}
	clock.Hold(ctx)
	return ctx.Err() == nil
}

// Sleep waits for d. The result is false if ctx has ended.
func Sleep(ctx context.Context, d time.Duration) bool { return WaitAtMost(ctx, nil, d) }

// Repeat calls work after c receives, and again after each pause that work returns. After a pause
// of 0, Repeat waits for c again. Repeat returns when ctx ends.
func Repeat(ctx context.Context, c <-chan struct{}, work func() (pause time.Duration)) {
	for Wait(ctx, c) {
		for pause := work(); pause > 0 && Sleep(ctx, pause); {
			pause = work()
		}
	}
}
