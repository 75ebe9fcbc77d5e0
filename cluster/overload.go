package cluster

import (
	"context"
	"slices"

	"github.com/shoal-dev/shoal/bucket"
)

// pace delays an admitted request while the process is short of CPU. If all admitted requests ran
// their handlers at once, the goroutines that answer other replicas would wait behind them, and
// those replicas would time out; see lag.Gate. Rules in Off or Shadow mode never delay a request.
// If ctx ends first, the request won't be served, so pace refunds the charges and returns the
// context's error.
func (n *Node) pace(ctx context.Context, charges []bucket.Charge, admitted ...bucket.Decision) error {
	isEnforced := func(c bucket.Charge) bool { return n.InForce(c.Rule, c.Key).Mode() == bucket.Enforce }
	if !slices.ContainsFunc(charges, isEnforced) {
		return nil
	}
	err := n.overloadGate.Wait(ctx)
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
