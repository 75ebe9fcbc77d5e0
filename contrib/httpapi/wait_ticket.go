package httpapi

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/backchannel"
	"github.com/shoal-dev/shoal/internal/middleware"
)

// waitWithTicket answers one call of a wait that may take several calls. If the turn is far away, the first
// call gets a place in the key's wait queue, and 202 with a ticket for that place. The later calls send the
// ticket in the field "receipt", until one gets the turn.
func (a *api) waitWithTicket(c call) (reply, error) {
	charge, err := a.parseCharge(c.ctx, c.fields, "book_within", "receipt")
	if err != nil {
		return reply{}, err
	}
	within, err := c.fields.secondsField("book_within", 0, maxTotalWait)
	if err != nil {
		return reply{}, err
	}
	if c.fields.has("receipt") {
		return a.claimTurn(c, charge, within)
	}
	var turn backchannel.Turn
	d, isCrowded, err := a.askAsWaiter(charge.Rule, charge.Key, within, func(within time.Duration) (bucket.Decision, error) {
		return a.waitAtMost(c, charge.Rule, charge.Key, within, func(ctx context.Context) (_ bucket.Decision, err error) {
			turn, err = backchannel.TurnsOf(a.node).BookTurn(ctx, charge.Rule, charge.Key, charge.Tokens)
			return turn.Decision, err
		})
	})
	if err != nil {
		return reply{}, err
	}
	return a.replyForTicket(c, charge, backchannel.Turn{Decision: d, IsBooked: turn.IsBooked}, isCrowded)
}

// claimTurn answers a call that has a ticket. The call sleeps only if its turn is a few seconds away, and otherwise
// gets 202 again. Because it is that short, it doesn't count against MaxWaiters, and a shutdown lets it finish.
func (a *api) claimTurn(c call, charge middleware.RemoteCharge, within time.Duration) (reply, error) {
	text, err := c.fields.longStringField("receipt")
	if err != nil {
		return reply{}, err
	}
	c.serving = context.Background()
	var turn backchannel.Turn
	d, err := a.waitAtMost(c, charge.Rule, charge.Key, within, func(ctx context.Context) (bucket.Decision, error) {
		ticket, err := a.node.ParseReceipt(charge.Rule, charge.Key, text)
		if err == nil {
			turn, err = backchannel.TurnsOf(a.node).ClaimTurn(ctx, charge.Rule, charge.Key, ticket)
		}
		return turn.Decision, err
	})
	if errors.Is(err, bucket.ErrBadReceipt) {
		return reply{}, badRequest("receipt", "damaged, or not a ticket for this rule, key and cluster; send the receipt of a 202 unchanged, or leave it out to get a new place")
	}
	if err != nil {
		return reply{}, err
	}
	return a.replyForTicket(c, charge, backchannel.Turn{Decision: d, IsBooked: turn.IsBooked}, false)
}

// replyForTicket is like replyForTurn, but answers 202 with a ticket if the caller has a place in the wait queue.
func (a *api) replyForTicket(c call, charge middleware.RemoteCharge, turn backchannel.Turn, isCrowded bool) (reply, error) {
	if err := c.ctx.Err(); err != nil { // the caller has hung up, so give its tokens or its place back
		_ = a.node.Refund(c.ctx, turn.Receipt)
		return reply{}, err
	}
	if !turn.IsBooked {
		return a.replyForTurn(charge, turn.Decision, isCrowded), nil
	}
	answer := newDecision(turn.Decision)
	answer.Remaining, answer.ResetAfter, answer.Free = nil, nil, false
	answer.Receipt = a.node.FormatReceipt(turn.Receipt)
	return reply{status: http.StatusAccepted, answer: answer}, nil
}
