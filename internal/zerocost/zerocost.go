// Package zerocost decides whether a charge of TakeAll may have no tokens.
//
// In a user's bucket.Charge, 0 tokens is most likely an omitted field, and would limit nothing. In
// a frontend it is a cost that the user has chosen, as with Cost(0), and the key must still be
// decided together with the others: a debt or a block denies the request.
package zerocost

import (
	"context"
	"fmt"

	"github.com/shoal-dev/shoal/bucket"
)

type contextKey struct{}

// Allow returns the context for one TakeAll whose charges may have 0 tokens. The mark is in the
// context, so that it passes through wrappers of the limiter.
func Allow(ctx context.Context) context.Context {
	return context.WithValue(ctx, contextKey{}, true)
}

// Check returns an error that wraps bucket.ErrBadCost if c has 0 tokens, unless ctx comes from
// Allow. c.Rule must not be nil.
func Check(ctx context.Context, c bucket.Charge) error {
	if c.Tokens != 0 || ctx.Value(contextKey{}) != nil {
		return nil
	}
	return fmt.Errorf("%w: field Tokens of the Charge for rule %q is 0, which would limit nothing; set it, usually to 1, or leave the Charge out", bucket.ErrBadCost, c.Rule.Name())
}
