package cluster

import (
	"context"
	"time"
)

// uncancelable is like the result of context.WithoutCancel, but still asks its parent for Done. That is
// how a stream of contrib/httpapi learns that a call is about to wait, and goes on with the next one.
type uncancelable struct{ context.Context }

func (uncancelable) Deadline() (deadline time.Time, ok bool) { return time.Time{}, false }

func (uncancelable) Err() error { return nil }

func (c uncancelable) Done() <-chan struct{} {
	c.Context.Done()
	return nil
}
