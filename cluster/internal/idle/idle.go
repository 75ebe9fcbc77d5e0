// Package idle lets a goroutine sleep until there is work.
//
//	work := idle.NewSignal()
//	go func() {
//		for idle.Wait(ctx, work) {
//			// check the state
//		}
//	}()
//	work.Send() // after each change of the state
package idle

import (
	"context"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
)

// Signal wakes a goroutine. Signals sent while the goroutine is busy are coalesced into one.
type Signal chan struct{}

// NewSignal returns a Signal with no wakeup pending.
func NewSignal() Signal { return make(Signal, 1) }

// Send wakes the goroutine without blocking. Call it after changing the state.
func (s Signal) Send() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// Wait blocks until c is signaled or ctx ends. It returns false if ctx has ended.
func Wait(ctx context.Context, c <-chan struct{}) bool {
	select {
	case <-ctx.Done():
	case <-c:
	}
	clock.WaitWhilePaused(ctx)
	return ctx.Err() == nil
}

// WaitAtMost blocks until c is signaled, d elapses or ctx ends. It returns false if ctx has ended.
func WaitAtMost(ctx context.Context, c <-chan struct{}, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-c:
	case <-time.After(d):
	}
	clock.WaitWhilePaused(ctx)
	return ctx.Err() == nil
}

// Sleep blocks until d elapses or ctx ends. It returns false if ctx has ended.
func Sleep(ctx context.Context, d time.Duration) bool { return WaitAtMost(ctx, nil, d) }

// Repeat calls work when c is signaled, and again after each pause that work returns. If work
// returns 0, Repeat waits for the next signal. It returns when ctx ends.
func Repeat(ctx context.Context, c <-chan struct{}, work func() (pause time.Duration)) {
	for Wait(ctx, c) {
		for pause := work(); pause > 0 && Sleep(ctx, pause); {
			pause = work()
		}
	}
}
