package cluster

import (
	"context"
	"errors"
	"sync"

	"github.com/shoal-dev/shoal/bucket"
)

// TakeAll charges several keys under their rules, for example a user and an address, all or
// nothing. The decisions have the order of the charges. The request can go on if every decision
// is Allowed. Otherwise TakeAll has refunded the allowed charges before it returns. Their decisions
// show the state after the refund, and their Receipts are zero. In the meantime other requests may be
// denied for lack of these tokens.
//
// TakeAll asks all owners at once, and takes as long as a Take and a Refund. An error of any
// charge is an error of all, and the others are refunded. As in Refund, a degraded charge stays. The
// errors are those of Take; ErrNoOwner says that a refund may be lost.
func (n *Node) TakeAll(ctx context.Context, charges []bucket.Charge) ([]bucket.Decision, error) {
	decisions := make([]bucket.Decision, len(charges))
	err := inParallel(len(charges), func(i int) (err error) {
		c := charges[i]
		decisions[i], err = n.Take(ctx, c.Rule, c.Key, c.Tokens)
		return err
	})
	allowed := err == nil
	for _, d := range decisions {
		allowed = allowed && d.Allowed
	}
	if allowed {
		return decisions, nil
	}
	refundErr := inParallel(len(charges), func(i int) error {
		receipt := decisions[i].Receipt
		decisions[i].Receipt = bucket.Receipt{}
		if receipt.Tokens() == 0 || receipt.IsFree() {
			return nil
		}
		d, err := n.Settle(ctx, receipt, 0)
		if err == nil {
			d.Receipt = bucket.Receipt{}
			decisions[i] = d
		}
		return err
	})
	return decisions, errors.Join(err, refundErr)
}

// inParallel calls f for 0 to n-1 at the same time, and joins the errors.
func inParallel(n int, f func(i int) error) error {
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { errs[i] = f(i) })
	}
	wg.Wait()
	return errors.Join(errs...)
}
