package transport

import (
	"github.com/shoal-dev/shoal/internal/clock"
)

// waiter is a caller that waits for an answer.
type waiter struct {
	exchange *Exchange
	expire   clock.Instant
	number   uint64
}

// waiters holds the waiting callers of one Peer. Each gets exactly one answer, through
// Exchange.done. Then the Exchange belongs to the caller again.
type waiters struct {
	byNumber   map[uint64]waiter
	lastNumber uint64 // the most recently assigned request number
}

// add adds a waiter with the next number.
func (w *waiters) add(ex *Exchange, expire clock.Instant) waiter {
	w.lastNumber++
	one := waiter{exchange: ex, expire: expire, number: w.lastNumber}
	w.byNumber[one.number] = one
	ex.pending = true
	return one
}

// answer delivers e to the waiter with the given number, if it is still waiting.
func (w *waiters) answer(number uint64, e encodedAnswer, now clock.Instant) {
	one, ok := w.byNumber[number]
	if !ok {
		return
	}
	delete(w.byNumber, number)
	one.exchange.AnsweredAt = now
	one.exchange.end(e)
}

// failExpired removes the waiters that expire at or before now, and answers each with status. It
// returns the earliest expiry of the remaining waiters, or clock.Never.
func (w *waiters) failExpired(now clock.Instant, status uint8) (next clock.Instant) {
	next = clock.Never
	for number, one := range w.byNumber {
		if one.expire <= now {
			delete(w.byNumber, number)
			one.exchange.end(encodedAnswer{status})
			continue
		}
		next = min(next, one.expire)
	}
	return next
}
