package cluster

import (
	"context"
	"math/bits"
	"math/rand/v2"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/store"
)

// This file has the line, in which callers of Wait stand while the owner can't give them a turn.
//
// Suppose that all denied callers asked again when the next token is due. Those on the owner's
// replica need no message, so they would win every race, and the other replicas would get no turn.
// So denied callers line up, and only the first in line asks punctually. The line is the queue for
// a single slot, in which the table of slots orders the callers of all replicas by their arrival.
//
// The line is a head start, never a barrier. The first caller may be far away, or dead, or need
// more tokens than are ever free, and it hands its place on only once per round trip. So the
// others keep asking too, at random times, and the owner never learns who is first.

// minPollsBeforeDeadline is how often a caller that isn't first asks before its deadline. A thousand
// calls arrive at once, with a deadline of 1.5 s, and the limit admits them all within that time.
// The line moves too slowly for them. If they asked only once a second, many would fail while
// tokens go unused.
const minPollsBeforeDeadline = 4

// reserveTurn asks until the owner gives the caller a turn. After the first denial, the caller
// stands in line. A denial without an error means that its time in line is over.
func (w *waiter) reserveTurn(ctx context.Context) (d bucket.Decision, err error) {
	d, err = w.ask(ctx)
	if err != nil || d.Allowed {
		return d, err
	}
	isFirst, leave := w.lineUp()
	defer leave()
	interval := min(pollInterval, w.budget()/minPollsBeforeDeadline)
	for {
		if err := w.waitToAskAgain(ctx, isFirst, d.RetryAfter, interval); err != nil {
			return bucket.Decision{}, err
		}
		d, err = w.ask(ctx)
		if err != nil || d.Allowed {
			return d, err
		}
		if !w.leavesLine.IsZero() && time.Now().After(w.leavesLine) {
			return d, nil
		}
	}
}

// lineUp gives the caller a place in line, until it calls leave. isFirst is closed when the place
// is the first.
func (w *waiter) lineUp() (isFirst <-chan struct{}, leave func()) {
	n := w.node
	if owner := n.member(n.ownership.Owner(w.digest.Partition())); !owner.Reachable() {
		// The link from A to the owner is cut. The standby relays A's requests for tokens, but not
		// those for slots, so none of A's callers would ever be first, and tokens would go unused.
		// Treat them all as first.
		always := make(chan struct{})
		close(always)
		return always, func() {}
	}
	return n.slots.Enqueue(lineOf(w.digest, w.version, w.tokens), func() int64 { return 1 })
}

// lineOf returns the digest under which the table of slots keeps a caller's line. It lies in the
// key's partition, so the line has the key's owner and moves with the key.
//
// Callers share a line only if about the same tokens would admit them. Otherwise an export of 80
// tokens, or a call of low priority, could be first for as long as other traffic keeps it out, and
// the calls behind it would have no head start. So each version of the limits has its own lines,
// one for each power of two of the cost.
func lineOf(key store.Digest, version ruleVersion, tokens int64) store.Digest {
	costClass := uint64(bits.Len64(uint64(tokens)))
	return store.Digest{Hi: key.Hi, Lo: key.Lo ^ xxhash.Sum64String(version.limits) ^ costClass}
}

// waitToAskAgain sleeps until the caller's next request. The first in line asks after retryAfter,
// or earlier to notice a changed rule. Any other caller asks at a random time within interval, and
// a last time at its latest turn.
func (w *waiter) waitToAskAgain(ctx context.Context, isFirst <-chan struct{}, retryAfter, interval time.Duration) error {
	due := time.Now().Add(min(retryAfter, pollInterval))
	// Callers that were denied together must not come back together: under "burst 1", only one of
	// them would pass in each interval, and it would be the one nearest to the owner.
	poll := time.NewTimer(min(interval/2+rand.N(interval/2+1), w.budget()))
	defer poll.Stop()
	select {
	case <-isFirst:
		return w.node.sleep(ctx, time.Until(due))
	case <-poll.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-w.node.life.ctxUntil[leaving].Done():
		return bucket.ErrClosed
	}
}
