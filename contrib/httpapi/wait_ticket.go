package httpapi

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/middleware"
)

// waitWithTicket answers one of the calls of a long wait. The first books a turn, and the others present
// its receipt.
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
		return a.claimTurn(c, charge)
	}
	return a.bookTurn(c, charge, within)
}

func (a *api) bookTurn(c call, charge middleware.RemoteCharge, within time.Duration) (reply, error) {
	var turn cluster.Turn
	d, isCrowded, err := a.askAsWaiter(charge.Rule, charge.Key, within, func(within time.Duration) (bucket.Decision, error) {
		return a.waitAtMost(c, charge.Rule, charge.Key, within, func(ctx context.Context) (_ bucket.Decision, err error) {
			turn, err = a.node.BookTurn(ctx, charge.Rule, charge.Key, charge.Tokens)
			return turn.Decision, err
		})
	})
	if err != nil {
		return reply{}, err
	}
	if !turn.IsBooked {
		return a.replyForTurn(charge, d, isCrowded), nil
	}
	if err := c.ctx.Err(); err != nil { // the caller has hung up, and would never claim the turn
		_ = a.node.Refund(c.ctx, turn.Receipt)
		return reply{}, err
	}
	return a.replyForTicket(turn), nil
}

// claimTurn ends within seconds. So it needs no place among the waiters, and goes on during a shutdown.
func (a *api) claimTurn(c call, charge middleware.RemoteCharge) (reply, error) {
	text, err := c.fields.longStringField("receipt")
	if err != nil {
		return reply{}, err
	}
	var turn cluster.Turn
	receipt, err := a.node.ParseReceipt(charge.Rule, charge.Key, text)
	if err == nil {
		turn, err = a.node.ClaimTurn(c.ctx, charge.Rule, charge.Key, receipt)
	}
	if errors.Is(err, bucket.ErrBadReceipt) {
		return reply{}, badRequest("receipt", "damaged, or not a ticket for this rule, key and cluster; send the receipt of a 202 unchanged, or leave it out to book a new turn")
	}
	if err != nil {
		return reply{}, err
	}
	return a.replyForTicket(turn), nil
}

// replyForTicket returns the reply about a booked turn. It leaves out the state of the key, which a claim
// doesn't read.
func (a *api) replyForTicket(turn cluster.Turn) reply {
	answer := newDecision(turn.Decision)
	answer.Remaining, answer.ResetAfter = nil, nil
	answer.Receipt = a.node.FormatReceipt(turn.Receipt)
	switch {
	case turn.Allowed:
		return reply{status: http.StatusOK, answer: answer}
	case turn.IsBooked:
		return reply{status: http.StatusAccepted, answer: answer}
	}
	headers := limitHeaders{retryAfter: withRetryAdvice(turn.Decision).RetryAfter}
	return reply{status: http.StatusTooManyRequests, headers: headers, answer: answer}
}
