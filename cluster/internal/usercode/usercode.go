// Package usercode calls functions that the user has supplied, such as a storage. They may panic,
// or ignore their context and hang. Neither may stop a replica, nor make it grow.
package usercode

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// perSubject lets one call about a subject begin although an earlier one hangs for good.
const perSubject = 2

// ErrBusy says that a call wasn't made.
var ErrBusy = errors.New("too many earlier calls have ignored their context, and are still running")

// Calls bounds the calls that run, including those that were given up. It is safe for concurrent
// use.
type Calls struct {
	Max int // in all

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

// IsIdle reports whether no call runs.
func (c *Calls) IsIdle() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.running == 0
}

func (c *Calls) begin(subject string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running == c.Max || c.bySubject[subject] == perSubject {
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
	if c.bySubject[subject]--; c.bySubject[subject] == 0 {
		delete(c.bySubject, subject)
	}
}

// Result is the result of a call.
type Result[T any] struct {
	Value T
	Err   error
}

// Call returns the result of f, or the error of ctx as soon as that ends. A panic is an error.
// subject says what the call is about, so that one subject that hangs leaves room for the others.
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
