package idle

import (
	"context"
	"time"
)

// WithoutCancel is like context.WithoutCancel, but the Done method of its result still calls
// ctx.Done, and discards the channel. Package contrib/httpapi depends on that. It serves the calls
// of a client's stream one after another, and takes a call of Done as the sign that the current
// call is about to block. It then serves the next calls in another goroutine.
func WithoutCancel(ctx context.Context) context.Context { return uncancelable{ctx} }

type uncancelable struct{ context.Context }

func (uncancelable) Deadline() (deadline time.Time, ok bool) { return time.Time{}, false }

func (uncancelable) Err() error { return nil }

func (c uncancelable) Done() <-chan struct{} {
	c.Context.Done()
	return nil
}
