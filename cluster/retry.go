package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/internal/opaque"
	"github.com/shoal-dev/shoal/internal/store"
)

// This file delivers a reset or a block to the owner. These have no fallback, because no failure
// policy can stand in for the owner, so they are retried.

// change has the owner of a key carry out a reset or a block. It fills in the rule and the digest
// of r.
func (n *Node) change(ctx context.Context, rule *bucket.Rule, key string, r store.Request) (v store.Verdict, err error) {
	defer n.recoverChange(&err)
	if err := n.checkRate(ctx, rule, 0); err != nil {
		return v, err
	}
	rule = n.InForce(rule, key)
	r.Rule, r.Digest = opaque.Rule(rule).Compiled, n.digest(rule, key)
	if r.Op == store.Reset {
		n.decideByShare(r, n.now())
	}
	f := n.newForwarder(r, n.now())
	a, err := f.retry(ctx)
	return a.verdict, err
}

// changeTimeout is the time for a block or a reset. It is longer than a caller of Take
// waits, because no failure policy can replace the owner's answer.
const changeTimeout = time.Second

// retry asks again until a replica decides, for up to changeTimeout after the question was made. Every
// retry has the same ID. So if the owner has reset the key and only its answer was lost, the retry
// doesn't erase the charges made in between.
func (f *forwarder) retry(ctx context.Context) (answer, error) {
	n := f.node
	for {
		if n.life.phase().hasStopped() {
			return answer{}, bucket.ErrClosed
		}
		if a := f.attemptChange(ctx); a.result == decided {
			return a, nil
		}
		timeLeft := n.lag.Stretch(changeTimeout) - n.now().Sub(f.made)
		if timeLeft < maxBackoff+n.config.RequestTimeout {
			return answer{}, bucket.ErrNoOwner // another attempt could end too late
		}
		if !idle.Sleep(ctx, maxBackoff) {
			return answer{}, fmt.Errorf("%w: %w", bucket.ErrNoOwner, ctx.Err())
		}
	}
}

// attemptChange is askOthers for a Settle, Block or Reset. It also invalidates the cached denial of
// the key, or this replica would go on denying a key that it has just reset.
func (f *forwarder) attemptChange(ctx context.Context) answer {
	a := f.askOthers(ctx)
	if a.result == decided {
		f.node.denials.ObserveChange(&f.request, f.node.now())
	}
	return a
}
