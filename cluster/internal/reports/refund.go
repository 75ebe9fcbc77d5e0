package reports

import (
	"slices"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/transport"
)

// A Refund lowers the charge of one request. These are the rules of refunds:
//
//  1. Only an owner makes a refund. One that misses the owner travels in a report.
//  2. A receipt is valid whoever owns the key. If a crash has lost its charge, the key gains those
//     tokens, but its usage never falls below zero.
//  3. A refund keeps the time of its charge, so it frees no tokens of a later window. It also keeps
//     the ID of its first attempt, so one owner makes it once.
//  4. A refund must not overtake its charge, because it would be lost in a full bucket. So it names
//     a recent degraded charge by its ID, and then their order doesn't matter. After a longer
//     silence of the owner, refunds wait for the reports of all replicas (partition/refunds.go).
//  5. A request that was refused after a silence has no receipt. It gets back only what the owner
//     has charged under its ID, or a client would gain tokens by being refused.
type Refund struct {
	RequestCharge               // to lower; with a receipt, its ID may be zero
	Kept          int64         // the tokens that stay charged; less than Tokens
	Time          clock.Instant // of the asker's decision, or of the request's turn in a queue
	IsTurn        bool
	HasReceipt    bool
	Attempt       transport.ID // under which the owner may have got the refund as a request, or zero
}

// Redeem marks the refund as made in the answers of an owner, and returns the charge that the owner
// must lower to r.Kept, which may be none. ok is false if nobody knows the charge any more.
func (r Refund) Redeem(answers *transport.AnswerCache, partition int, now clock.Instant) (_ limit.Receipt, ok bool) {
	receipt := limit.Receipt{Tokens: r.Tokens, Age: now.Sub(r.Time), IsTurn: r.IsTurn, HasMoved: true}
	if r.Attempt != (transport.ID{}) {
		if answers.MayHaveForgottenRefund(r.Attempt, now) {
			// The overloaded A reads B's answer to a refund too late, and its report follows
			// thousands of requests later. If B made the refund again, it would erase the charges
			// of other requests.
			return limit.Receipt{}, false
		}
		v := store.Verdict{Allowed: true, Degraded: true, Charged: r.Kept - r.Tokens}
		if wasMade := answers.Remember(r.Attempt, partition, v.Charged, &v, now) < 0; wasMade {
			return limit.Receipt{}, true
		}
	}
	if r.ID == (transport.ID{}) {
		return receipt, r.HasReceipt
	}
	charge, ok := answers.Cancel(r.ID, partition, r.Tokens, r.Kept, now)
	if !ok {
		return receipt, r.HasReceipt
	}
	if wasReported := charge.HasMoved && !charge.IsTurn; wasReported {
		// Standby B admits a request at 0 s, and its report reaches owner A at 3 s. A's answers
		// date the charge at 3 s, but the report has already left out 3 s of refill. Date it at
		// 0 s, or the refund would return that refill again.
		charge.Age = max(charge.Age, receipt.Age)
	}
	return charge, true
}

func (e *Entry) addRefund(r Refund) {
	if r.HasReceipt {
		e.Refunds = append(e.Refunds, r)
	} else {
		e.Refused = appendNewest(e.Refused, r)
	}
}

// AllRefunds returns the refunds with and without a receipt.
func (e *Entry) AllRefunds() []Refund { return slices.Concat(e.Refused, e.Refunds) }
