package backchannel

import (
	"context"
	"time"
)

type waitedKey struct{}

// WithWaited returns the context for a caller that has waited for a slot for d, in its earlier calls. It joins
// the queue as if it had arrived that much earlier, and so keeps its place from call to call.
func WithWaited(ctx context.Context, d time.Duration) context.Context {
	return context.WithValue(ctx, waitedKey{}, d)
}

// Waited returns how long the caller with the context ctx has waited before.
func Waited(ctx context.Context) time.Duration {
	d, _ := ctx.Value(waitedKey{}).(time.Duration)
	return d
}
