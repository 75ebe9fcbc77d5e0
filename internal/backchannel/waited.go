package backchannel

import (
	"context"
	"time"
)

type waitedKey struct{}

// WithWaited returns the context for a caller that has already waited for a slot for the time d, in earlier
// calls. The caller joins the queue as if it had arrived d earlier, and so keeps its place from call to call.
func WithWaited(ctx context.Context, d time.Duration) context.Context {
	return context.WithValue(ctx, waitedKey{}, d)
}

// Waited returns the duration that was passed to WithWaited, or 0.
func Waited(ctx context.Context) time.Duration {
	d, _ := ctx.Value(waitedKey{}).(time.Duration)
	return d
}
