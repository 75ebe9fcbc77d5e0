package transport

// waiter is a caller that waits for an answer.
type waiter struct {
	call   *Exchange // nil means an empty place
	until  int64     // when the caller gets statusPending; never afterwards
	expire int64
	number uint64
}

// waiters has the waiting callers of one Peer. A waiter that leaves the table must get exactly
// one answer, through Exchange.done, and at most one statusPending before. Then the Exchange belongs to the caller again.
type waiters struct {
	table []waiter // a waiter has the place number % len(table)
	count int
	last  uint64 // the number of the last waiter
}

const minWaiters = 64

// add adds a waiter with the next number. At most half of the table is in use.
func (w *waiters) add(c *Exchange, until, expire int64) *waiter {
	if 2*w.count >= len(w.table) {
		w.grow()
	}
	for w.last++; w.place(w.last).call != nil; {
		w.last++
	}
	w.count++
	one := w.place(w.last)
	*one = waiter{call: c, until: until, expire: expire, number: w.last}
	c.waits = true
	return one
}

func (w *waiters) place(number uint64) *waiter { return &w.table[number%uint64(len(w.table))] }

// grow doubles the table. Two numbers with different places have different places again.
func (w *waiters) grow() {
	old := w.table
	w.table = make([]waiter, max(minWaiters, 2*len(old)))
	for _, one := range old {
		if one.call != nil {
			*w.place(one.number) = one
		}
	}
}

// take removes the waiter with the given low 32 bits of the number, and returns Exchange.done. The
// result is nil if the caller has given up.
func (w *waiters) take(number uint32, now int64) chan<- encodedAnswer {
	if len(w.table) == 0 {
		return nil
	}
	one := w.place(uint64(number)) // the length of the table is a power of two
	if one.call == nil || uint32(one.number) != number {
		return nil
	}
	done := one.call.done
	one.call.Answered = now
	*one = waiter{}
	w.count--
	return done
}

// end removes all waiters with an expiry up to the time now. The answer is the status. next is the
// next time at which a remaining waiter must hear something.
func (w *waiters) end(now int64, status uint8) (next int64) {
	next = never
	for i := range w.table {
		one := &w.table[i]
		switch {
		case one.call == nil:
			continue
		case one.expire <= now:
			one.call.done <- encodedAnswer{status}
			*one = waiter{}
			w.count--
			continue
		case one.until <= now:
			one.call.done <- encodedAnswer{statusPending}
			one.until = never
		}
		next = min(next, one.until, one.expire)
	}
	return next
}
