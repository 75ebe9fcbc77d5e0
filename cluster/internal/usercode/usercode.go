// Package usercode calls user-supplied functions, such as the methods of a storage. They may panic,
// or ignore their context and hang. Neither may stop a replica, or leak goroutines without bound.
package usercode

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// maxCallsPerSubject limits the running calls that work on the same thing, such as one file. It is 2, so
// that a call can still start while an earlier call with the same subject hangs forever.
const maxCallsPerSubject = 2

// ErrBusy means that a call wasn't started, because too many are still running.
var ErrBusy = errors.New("too many earlier calls have ignored their context, and are still running")

// Calls limits the number of running calls, including those whose callers have stopped waiting. It
// is safe for concurrent use.
type Calls struct {
	Max int // maximum number of running calls across all subjects

	mu        sync.Mutex
	running   int
	bySubject map[string]int
}

// IsFull reports whether every call would fail with ErrBusy.
func (c *Calls) IsFull() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.running == c.Max
}

// IsIdle reports whether no call is running.
func (c *Calls) IsIdle() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.running == 0
}

func (c *Calls) begin(subject string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running == c.Max || c.bySubject[subject] == maxCallsPerSubject {
		return false
	}
	if c.bySubject == nil {
		c.bySubject = map[string]int{}
	}
	c.running++
	c.bySubject[subject]++
	return true
}

func (c *Calls) end(subject string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running--
	c.bySubject[subject]--
	if c.bySubject[subject] == 0 {
		delete(c.bySubject, subject)
	}
}

// Result is the result of a call.
type Result[T any] struct {
	Value T
	Err   error
}

// Call returns the result of f, or the context's error as soon as ctx ends. A panic becomes an
// error. subject names what f works on, such as a file. Calls are also limited per subject, so that
// one subject that hangs doesn't block the others.
//
// f runs in a goroutine that nobody waits for, since it may never end.
func Call[T any](ctx context.Context, c *Calls, subject string, f func(context.Context) (T, error)) (r Result[T]) {
	if !c.begin(subject) {
		return Result[T]{Err: ErrBusy}
	}
	done := make(chan Result[T], 1)
	go func() {
		var r Result[T]
		defer func() {
			if p := recover(); p != nil {
				r.Err = fmt.Errorf("panic: %v", p)
			}
			c.end(subject)
			done <- r
		}()
		r.Value, r.Err = f(ctx)
	}()
	select {
	case r = <-done:
	case <-ctx.Done():
		r.Err = ctx.Err()
	}
	return r
}
