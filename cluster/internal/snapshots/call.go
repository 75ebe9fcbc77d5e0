package snapshots

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// callTime bounds each call of a Storage.
const callTime = 10 * time.Second

// result is the result of a call of the Storage.
type result[T any] struct {
	value T
	err   error
}

// call runs f, which calls the user's Storage, and counts errors. A panic is an error. call returns
// in time even if f ignores ctx, as a hung network drive does.
func call[T any](ctx context.Context, s *Saver, f func(context.Context) (T, error)) (T, error) {
	within, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	done := make(chan result[T], 1)
	go func() {
		defer func() {
			if p := recover(); p != nil {
				done <- result[T]{err: fmt.Errorf("panic in the storage of snapshots: %v", p)}
			}
		}()
		value, err := f(within)
		done <- result[T]{value, err}
	}()
	var r result[T]
	select {
	case r = <-done:
	case <-within.Done():
		r.err = within.Err()
	}
	if r.err != nil && !isStopped(ctx) {
		s.errors.Add(1)
	}
	return r.value, r.err
}

// callEach calls f for all items at the same time, and returns the results in their order.
func callEach[I, T any](ctx context.Context, s *Saver, items []I, f func(context.Context, I) (T, error)) []result[T] {
	results := make([]result[T], len(items))
	var calls sync.WaitGroup
	for i, item := range items {
		calls.Go(func() {
			r := &results[i]
			r.value, r.err = call(ctx, s, func(ctx context.Context) (T, error) { return f(ctx, item) })
		})
	}
	calls.Wait()
	return results
}

// isStopped reports whether the replica has ended ctx. Then a failed call isn't an error of the
// Storage.
func isStopped(ctx context.Context) bool { return errors.Is(ctx.Err(), context.Canceled) }
