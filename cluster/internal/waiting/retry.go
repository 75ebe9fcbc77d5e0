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

// pollInterval is how often a caller asks again if its turn may come at any time, as when a block is lifted.
const pollInterval = time.Second

// askAgainAfter returns the time from a request that was denied to the caller's next request. The time counts
// from when the denied request was sent, not from its answer. Both requests take equally long to reach the
// owner, so the second one arrives on time, however far away the owner is.
func (w *waiter) askAgainAfter(a *Answer) time.Duration {
	turn := a.RetryAfter
	if !a.HasPlace { // add jitter: callers outside the wait queue all get the same RetryAfter
		return min(turn, pollInterval) + rand.N(min(pollInterval, w.deadline.budget(true))/4+1)
	}
	if a.Reason == bucket.ByBlock {
		return min(turn, pollInterval)
	}
	isBucket := a.Limit.Algorithm == bucket.TokenBucket || a.Limit.Algorithm == bucket.LeakyBucket
	if lead := w.leadTime(a.Limit); isBucket && turn > lead {
		// Ask early by the lead time, but sleep for a moment in any case. While the callers ahead wait for
		// another limit's window to end, this caller's turn can stay just beyond the lead time, and it would ask
		// in a busy loop.
		turn = max(turn-lead, min(lead, minLead))
	}
	after := min(turn, store.RenewAfter)
	// A cost above 1 is often an estimate. If earlier callers settle theirs for less, the turn comes sooner
	// than promised, so such a caller asks again after a part of the wait.
	switch {
	case w.Tokens <= 1:
		return after
	case isBucket:
		return min(after, max(pollInterval, turn/4))
	}
	return min(after, max(a.Limit.Per/8, turn/2))
}

// minLead and maxLead bound the result of leadTime.
const minLead, maxLead = 5 * time.Millisecond, 25 * time.Millisecond

// leadTime returns how long before its turn the caller should ask to book the turn, under a token bucket or a
// leaky bucket. A caller that asked exactly at its turn would often be late, because timers fire late and
// refunds bring turns forward. Meanwhile a full bucket gains no tokens, so the key would fall short of its
// rate. A token bucket with a larger burst keeps those tokens, and needs less lead time or none.
//
// The lead time is short because booking charges the tokens. In an overload, many callers give up just before
// their turn, and a booked turn can be refunded only while no later turn is booked. So the lead time is the
// time from one turn to the next, clamped to minLead and maxLead.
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
		// A change of the overrides wakes all waiting callers of this replica, so add jitter. If thousands asked
		// the owner at once, some would get no answer in time, and the failure policy would decide for them.
		if err := sleep(ctx, w.node, min(time.Until(until), rand.N(pollInterval)), nil); err != nil {
			return err
		}
	}
	return nil
}
