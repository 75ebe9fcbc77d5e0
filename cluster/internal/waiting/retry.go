package waiting

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/opaque"
	"github.com/shoal-dev/shoal/internal/store"
)

// This file decides when a caller that was denied asks again.

// pollInterval is how soon a caller notices a changed rule or a lifted block.
const pollInterval = time.Second

// askAgainAfter returns the time from a request that was denied to the next one. Counted from the request
// instead of its answer, it brings the next one to the owner on time, however far away that is.
func (w *waiter) askAgainAfter(a *Answer) time.Duration {
	turn := a.RetryAfter
	if !a.HasPlace { // nothing spaces such callers, and they must not come back together
		return min(turn, pollInterval) + rand.N(min(pollInterval, w.deadline.budget(true))/4+1)
	}
	if a.Reason == bucket.ByBlock {
		return min(turn, pollInterval)
	}
	isBucket := a.Limit.Algorithm == bucket.TokenBucket || a.Limit.Algorithm == bucket.LeakyBucket
	if lead := w.leadTime(a.Limit); isBucket && turn > lead {
		// A turn doesn't come closer while the callers ahead wait for a window. Without a pause, this one would spin.
		turn = max(turn-lead, min(lead, minLead))
	}
	after := min(turn, store.RenewAfter)
	// Higher costs are often settled for less, which brings the turn forward.
	switch {
	case w.Tokens <= 1:
		return after
	case isBucket:
		return min(after, max(pollInterval, turn/4))
	}
	return min(after, max(a.Limit.Per/8, turn/2))
}

// minLead and maxLead bound the lead.
const minLead, maxLead = 5 * time.Millisecond, 25 * time.Millisecond

// leadTime returns how long before its turn under a bucket the caller should book it. That makes up for a late timer,
// and for refunds that bring the turn forward, unless the bucket has room to keep the tokens meanwhile.
//
// In an overload, callers hang up at about their turn. A booked turn then comes back only if it is the last. So
// the lead is short, and at most the time from one turn to the next.
func (w *waiter) leadTime(l bucket.Limit) time.Duration {
	mayBook := w.caller() == store.Waits && opaque.Rule(w.inForce).Compiled.AllowsDebt()
	if !mayBook {
		return 0
	}
	lead := min(max(timeFor(l, w.Tokens), minLead), maxLead)
	if l.Algorithm == bucket.LeakyBucket {
		return lead
	}
	return max(0, lead-timeFor(l, l.Capacity()-w.Tokens))
}

// timeFor returns the time in which a limit regains some tokens.
func timeFor(l bucket.Limit, tokens int64) time.Duration {
	return limit.Spec{Count: l.Count, Per: int64(l.Per)}.TimeFor(tokens)
}

// sleepUnlessChanged sleeps until the given time, or until an override changes the caller's rule.
func (w *waiter) sleepUnlessChanged(ctx context.Context, until time.Time) error {
	for before := w.inForce; w.inForce == before; w.readRule() {
		if err := sleep(ctx, w.node, time.Until(until), w.overrides); err != nil || !time.Now().Before(until) {
			return err
		}
		// The change wakes all callers of this replica. If they asked at once, some would get the failure policy.
		if err := sleep(ctx, w.node, min(time.Until(until), rand.N(pollInterval)), nil); err != nil {
			return err
		}
	}
	return nil
}
