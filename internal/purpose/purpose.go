// Package purpose tells a node why a frontend calls Take or Peek, so that the node's metrics count
// a request once under each rule, however many calls it needs.
//
//	d, err := limiter.Peek(purpose.With(ctx, purpose.Admission), rule, key, 1)
//
// The purpose travels in the context, and so passes through wrappers of the limiter. It never
// changes a decision.
package purpose

import "context"

// Purpose is the reason for one call to the limiter.
type Purpose uint8

const (
	// Unspecified is the purpose of most calls: a Take decides a request, and a Peek is a lookup.
	Unspecified Purpose = iota
	// Admission marks a Peek that decides a request.
	Admission
	// PenaltyCheck marks a Peek at a shared penalty. It decides a request too, unless a shared bucket
	// denies it, because the frontend ignores that denial.
	PenaltyCheck
	// FollowUp marks a Take that charges for a request that another call has decided.
	FollowUp
)

type contextKey struct{}

// With returns the context for one call with the purpose p.
func With(ctx context.Context, p Purpose) context.Context {
	return context.WithValue(ctx, contextKey{}, p)
}

// Of returns the purpose of the call with the context ctx.
func Of(ctx context.Context) Purpose {
	p, _ := ctx.Value(contextKey{}).(Purpose)
	return p
}
