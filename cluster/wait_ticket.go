package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/killswitch"
	"github.com/shoal-dev/shoal/internal/opaque"
	"github.com/shoal-dev/shoal/internal/store"
)

// This file cuts Wait into short calls, for callers in other processes: proxies end silent calls, and
// replicas restart. The receipt of a turn serves as a ticket. It holds all that a waiter knows, so no
// replica remembers the caller between its calls.

const (
	// nearTurn is the longest that BookTurn and ClaimTurn sleep for a turn.
	nearTurn = 3 * time.Second
	// maxTimeToBook is how long BookTurn stands in line.
	maxTimeToBook = 20 * time.Second
	// claimLead is how long before its turn a caller should come back.
	claimLead = nearTurn - time.Second/2
	// claimInterval is how often it should come back until then, to notice a changed rule.
	claimInterval = 10 * time.Second
	// maxLateness is how long after its time a turn can be claimed. As in Wait, a caller whose process
	// was stalled keeps its turn, or a starved process would get none.
	maxLateness = time.Minute
)

// A Turn is the state of a wait that takes several calls. It is one of these:
//
//   - Allowed: the turn has come, and the Decision is that of Wait.
//   - IsBooked: the tokens are charged, but the request must not start yet. The turn comes after Delay.
//     After RetryAfter, pass the Receipt to ClaimTurn. To give the turn up, pass it to Refund.
//   - Neither: the caller has no turn, and may call BookTurn after RetryAfter.
type Turn struct {
	bucket.Decision
	IsBooked bool
}

// newTurn returns the Turn for a decision whose Delay hasn't elapsed.
func newTurn(d bucket.Decision) Turn {
	if !d.Allowed || d.Delay == 0 {
		return Turn{Decision: d}
	}
	d.Allowed, d.RetryAfter = false, min(d.Delay-claimLead, claimInterval)
	return Turn{Decision: d, IsBooked: true}
}

// BookTurn begins a Wait for a caller in another process, and returns within about 25 s. It sleeps only
// for a turn that is at most 3 s away, and books a later one. If the owner can't assign a turn yet, as
// under a SlidingLog or at low priority, the caller stands in line for 20 s.
//
// The deadline of ctx is that of the whole wait. The errors are those of Wait. BookTurn is safe for
// concurrent use.
func (n *Node) BookTurn(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (Turn, error) {
	d, err := n.wait(ctx, rule, key, tokens, untilBooked)
	return newTurn(d), err
}

// ClaimTurn continues the wait that BookTurn has begun at any replica; see [Node.ParseReceipt]. It sleeps
// for up to 3 s. It doesn't read the key's tokens, so Remaining and ResetAfter are 0.
//
// The turn is lost if the rule has changed, if the key is blocked at the turn, if this replica has seen
// its Refund, or if it passed more than a minute ago. ClaimTurn refunds a lost turn that was still ahead.
// Otherwise it changes nothing, so a call whose answer was lost can be repeated.
//
// The error wraps bucket.ErrBadReceipt if the receipt is not that of a turn of this rule and key. The
// other errors are those of Take, and bucket.ErrClosed. After them the turn is still booked. Give it up if
// it passes before a call succeeds, or all callers that an outage has held up leave together. ClaimTurn is
// safe for concurrent use.
func (n *Node) ClaimTurn(ctx context.Context, rule *bucket.Rule, key string, receipt bucket.Receipt) (Turn, error) {
	if err := n.checkRateArgs(ctx, rule, 0); err != nil {
		return Turn{}, err
	}
	s, ticket := n.newRuleAndKey(killswitch.Spared(rule), key), opaque.Receipt(&receipt)
	admitting, isCharged := ticket.RuleInForce.(*bucket.Rule)
	isOfKey := ticket.Issuer == n && ticket.Digest == n.receiptAccount(s).Digest
	if !isCharged || !isOfKey || !ticket.IsTurn {
		return Turn{}, fmt.Errorf("cluster: the receipt is not that of a turn of this rule and key: %w", bucket.ErrBadReceipt)
	}
	version, delay := versionOf(admitting), ticket.Time.Sub(n.now())
	d := newDecision(admitting, store.Verdict{Allowed: true, Degraded: ticket.Degraded})
	d.Receipt, d.Path = receipt, n.slotDecisionPath(s.digest)

	isValid := n.ruleVersionOf(s) == version && delay >= -maxLateness && !n.settled.hasUsed(ticket)
	if isValid && delay > nearTurn {
		d.Delay = delay
		return newTurn(d), nil
	}
	if isValid {
		isTurn, err := n.waitForTurn(ctx, s, version, max(1, delay)) // with a delay of 0, it would miss a block
		if err != nil {
			return Turn{}, err
		}
		if isTurn {
			n.countDecision(s, key, &d)
			return newTurn(d), nil
		}
	}
	// A replica freezes with a claim in its socket. The caller repeats the claim elsewhere, and uses its
	// turn. When the replica thaws, it must not refund that turn.
	if delay > 0 {
		n.cancelTurn(ctx, s, version, receipt)
	}
	return newTurn(newDecision(admitting, store.Verdict{})), nil
}
