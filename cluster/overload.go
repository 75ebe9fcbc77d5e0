package cluster

import (
	"context"
	"slices"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/store"
)

// mustPace reports whether an admitted request must wait at the overload gate; see lag.Gate. Rules
// in Off or Shadow mode never delay a request.
func (n *Node) mustPace(charges ...bucket.Charge) bool {
	return !n.overloadGate.IsOpen() && slices.ContainsFunc(charges, n.isEnforced)
}

func (n *Node) isEnforced(c bucket.Charge) bool {
	return n.InForce(c.Rule, c.Key).Mode() == bucket.Enforce
}

// pace delays an admitted request in a starved process, so that its handler doesn't hold up the
// messages between replicas; see lag.Gate. If ctx ends first, the request won't be served, so pace
// refunds the charges and returns the context's error.
func (n *Node) pace(ctx context.Context, admitted ...bucket.Decision) error {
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

// decideAndPace decides a request and, if the process is starved, delays an admitted request before
// the caller serves it.
func (n *Node) decideAndPace(ctx context.Context, rule *bucket.Rule, key string, op store.Request) (bucket.Decision, error) {
	d, err := n.decide(ctx, rule, key, op, singleRequest)
	if err != nil || !d.Allowed {
		return d, err
	}
	if !n.mustPace(bucket.Charge{Rule: rule, Key: key}) {
		return d, nil
	}
	if err := n.pace(ctx, d); err != nil {
		return bucket.Decision{}, err
	}
	return d, nil
}
