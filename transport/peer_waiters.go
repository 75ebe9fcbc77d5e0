package transport

import (
	"github.com/shoal-dev/shoal/internal/clock"
)

// waiter is a caller that waits for an answer.
type waiter struct {
	call   *Exchange
	expire clock.Instant
	number uint64
}

// waiters has the waiting callers of one Peer. Each gets exactly one answer, through Exchange.done.
// Then the Exchange belongs to the caller again.
type waiters struct {
	byNumber map[uint64]waiter
	last     uint64 // the number of the last waiter
}

// add adds a waiter with the next number.
func (w *waiters) add(ex *Exchange, expire clock.Instant) waiter {
	w.last++
	one := waiter{call: ex, expire: expire, number: w.last}
	w.byNumber[one.number] = one
	ex.waits = true
	return one
}

// answer gives a waiter its answer, unless the waiter has given up.
func (w *waiters) answer(number uint64, e encodedAnswer, now clock.Instant) {
	one, ok := w.byNumber[number]
	if !ok {
		return
	}
	delete(w.byNumber, number)
	one.call.Answered = now
	one.call.done <- e
}

// end removes all waiters with an expiry up to the time now. Their answer is the status. next is
// the next time at which a remaining waiter must hear something.
func (w *waiters) end(now clock.Instant, status uint8) (next clock.Instant) {
	next = clock.Never
	for number, one := range w.byNumber {
		if one.expire <= now {
			delete(w.byNumber, number)
			one.call.done <- encodedAnswer{status}
			continue
		}
		next = min(next, one.expire)
	}
	return next
}
