package cluster

import (
	"context"
	"sync/atomic"

	"github.com/shoal-dev/shoal/internal/store"
)

// maxLateRefunds bounds the refunds that wait for their owners in the background.
const maxLateRefunds = 1024

// refunds keeps track of the refunds that didn't succeed at once. settle.go says which refunds the
// owner ignores.
type refunds struct {
	running chan struct{} // has an element for each refund in the background
	ignored atomic.Int64  // tokens
}

// count counts the tokens that a verdict didn't give back. The zero Verdict stands for no answer.
func (r *refunds) count(request *store.Request, v store.Verdict) {
	wanted, refunded := request.Receipt.Tokens-request.Tokens, -v.Charged
	r.ignored.Add(wanted - refunded)
}

// refundLater repeats a refund in the background, so that the response doesn't wait for it. It tries
// for changeTime; see insist.
func (n *Node) refundLater(q question) {
	if !n.startRefund(q) {
		n.refunds.count(&q.request, store.Verdict{})
	}
}

// startRefund returns false if too many refunds run, or if Close could no longer wait for this one.
func (n *Node) startRefund(q question) bool {
	select {
	case n.refunds.running <- struct{}{}:
	default:
		return false
	}
	repeat := func() {
		defer func() { <-n.refunds.running }()
		a, _ := q.insist(n.ctx) // the metric reports the failure
		n.refunds.count(&q.request, a.verdict)
	}
	isInTime := n.life.phase() < reporting // after taking the place, or wait could miss the refund
	if isInTime && n.tryBackground("repeating a refund", repeat) {
		return true
	}
	<-n.refunds.running
	return false
}

// wait waits until all places are free, or until ctx ends.
func (r *refunds) wait(ctx context.Context) {
	for range cap(r.running) {
		select {
		case r.running <- struct{}{}:
			defer func() { <-r.running }()
		case <-ctx.Done():
			return
		}
	}
}
