package cluster

import (
	"context"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/store"
)

// pace holds an admitted request back while this process is starved, so that its handler doesn't
// delay the messages between the replicas; see lag.Gate. If ctx ends first, nobody waits for the
// response any more. Then the charges go back, and the error is that of ctx.
func (n *Node) pace(ctx context.Context, admitted ...bucket.Decision) error {
	err := n.gate.Wait(ctx)
	if err == nil {
		return nil
	}
	for _, d := range admitted {
		if d.Receipt.Tokens() > 0 {
			_, _ = n.settleReceipt(ctx, d.Receipt, 0) // doesn't wait, because ctx has ended
		}
	}
	return err
}

// decideAndPace is decide for a caller that serves the request next.
func (n *Node) decideAndPace(ctx context.Context, rule *bucket.Rule, key string, op store.Request) (bucket.Decision, error) {
	d, err := n.decide(ctx, rule, key, op, wholeCall)
	if err != nil || !d.Allowed {
		return d, err
	}
	if err := n.pace(ctx, d); err != nil {
		return bucket.Decision{}, err
	}
	return d, nil
}
