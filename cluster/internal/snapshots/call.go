package snapshots

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/usercode"
)

// callTimeout bounds each call of a Storage.
const callTimeout = 10 * time.Second

// These bound the calls of a Storage that hangs, as a network drive does. Each is more than the
// usual calls at the same time. Only saves hold much memory. At the end, Maintain and Finish delete
// while Maintain's last calls still run.
const maxSaves, maxLoads, maxDeletes = 20, 12, 3*deletesAtOnce + 4

// call runs f, which calls the user's Storage, and counts errors.
func call[T any](ctx context.Context, s *Saver, calls *usercode.Calls, subject string, f func(context.Context) (T, error)) (T, error) {
	within, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	r := usercode.Call(within, calls, subject, f)
	if r.Err != nil && !isStopped(ctx) {
		s.errors.Add(1)
	}
	return r.Value, r.Err
}

// each calls f for all items at the same time, and returns the results in their order.
func each[I, T any](items []I, f func(I) (T, error)) []usercode.Result[T] {
	results := make([]usercode.Result[T], len(items))
	var calls sync.WaitGroup
	for i, item := range items {
		calls.Go(func() { results[i].Value, results[i].Err = f(item) })
	}
	calls.Wait()
	return results
}

// isStopped reports whether the replica has ended ctx. Then a failed call isn't an error of the
// Storage.
func isStopped(ctx context.Context) bool { return errors.Is(ctx.Err(), context.Canceled) }
