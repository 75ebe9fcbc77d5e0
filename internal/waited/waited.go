// Package waited tells a node how long a caller has waited for a slot in its earlier calls. The caller
// joins the queue as if it had arrived that much earlier, and so keeps its place from call to call.
package waited

import (
	"context"
	"time"
)

type contextKey struct{}

// With returns the context for a caller that has waited for d.
func With(ctx context.Context, d time.Duration) context.Context {
	return context.WithValue(ctx, contextKey{}, d)
}

// Of returns how long the caller with the context ctx has waited before.
func Of(ctx context.Context) time.Duration {
	d, _ := ctx.Value(contextKey{}).(time.Duration)
	return d
}
