package idle

import (
	"context"
	"time"
)

// WithoutCancel is like context.WithoutCancel, but its result still asks ctx for Done. That is how a
// stream of contrib/httpapi learns that a call is about to wait, and goes on with the next one.
func WithoutCancel(ctx context.Context) context.Context { return uncancelable{ctx} }

type uncancelable struct{ context.Context }

func (uncancelable) Deadline() (deadline time.Time, ok bool) { return time.Time{}, false }

func (uncancelable) Err() error { return nil }

func (c uncancelable) Done() <-chan struct{} {
	c.Context.Done()
	return nil
}
