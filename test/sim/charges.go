package sim

import (
	"slices"
	"time"
)

// This file says what each call has done to the buckets of its key: when the owner may have its
// charge, and when it must.

// charge is the effect of a call on the limits of its key.
type charge struct {
	*call
	isInDoubt bool // see trial.isInDoubt
	made      span // the tokens begin to come back at some time in it
	possible  span // the owner may have the charge
	certain   span // the owner must have it
}

// never is the empty span.
var never = span{forever, -forever}

func (t *trial) findCharges() {
	for _, c := range t.calls {
		if ch := t.chargeOf(c); c.tokens != 0 && ch.possible != never {
			t.charges = append(t.charges, ch)
		}
	}
	for _, c := range t.calls {
		if c.method == resetMethod {
			t.reset(t.chargeOf(c))
		}
	}
}

func (t *trial) chargeOf(c *call) *charge {
	ch := &charge{call: c, isInDoubt: t.isInDoubt(c), made: c.decided, possible: span{c.from, forever}, certain: never}
	arrived := t.arrival(c)
	mayBeHeldBack := ch.isInDoubt && (c.hasHungUp() || c.length() > t.setup.roundTrip())
	switch {
	case c.BySlack, mayBeHeldBack:
		ch.made.to = arrived
	case c.hasHungUp():
		ch.made.to += t.setup.timeout() // its request may still be on the way
	}
	switch {
	case c.isRefused():
		ch.possible = t.chargedInVain(ch)
	case c.passed() && !ch.isInDoubt:
		ch.certain = span{arrived, t.forgottenAt(c, arrived)}
	}
	return ch
}

// isInDoubt reports whether a call was in flight during a fault, so that it may end up free,
// charged twice, or without its refund. The budgets bound how many do.
func (t *trial) isInDoubt(c *call) bool {
	inFlight := span{c.from, c.to + t.maxReportDelay()}
	switch {
	case c.settles != nil && t.isInDoubt(c.settles):
		return true
	case c.Degraded:
		return !t.isReportedWhole(c)
	case c.refused && c.Allowed: // the refund of TakeAll follows
	case c.isExact() && c.length() <= t.setup.roundTrip():
		return false // the owner has answered at once
	case c.isExact():
		inFlight = c.span
	}
	return t.isTouched(c, inFlight)
}

// isReportedWhole reports whether a degraded call for a quota lies in the midst of a freeze. The owner then learns
// of it only from a report, in which nothing refills or expires.
func (t *trial) isReportedWhole(c *call) bool {
	exposures := t.touching(c, span{c.from, c.to + t.maxReportDelay()})
	if len(exposures) != 1 || !isQuota(t.limit()) || !c.passed() {
		return false
	}
	x := exposures[0]
	return x.is(paused) && !x.splits() && x.lasted.covers(span{c.from - t.setup.timeout(), c.to + t.setup.timeout()})
}

// isInSteadyDelay reports whether no fault meets a call but delays that had begun before it. However
// long those last, they charge no request twice.
func (t *trial) isInSteadyDelay(c *call) bool {
	inFlight := span{c.from - t.setup.timeout(), t.arrival(c)}
	return !slices.ContainsFunc(t.outages, func(o *outage) bool {
		isSteady := o.isDelay() && o.from < inFlight.from
		return o.overlaps(inFlight) && !isSteady
	})
}

// mostTokens returns the largest effect that a charge may have. That of a refund is negative.
func (t *trial) mostTokens(ch *charge) int64 {
	switch {
	case !ch.isInDoubt:
		return ch.tokens
	case ch.method == waitMethod: // it makes a new request after each timeout
		return ch.tokens * (2 + int64(ch.length()/t.setup.timeout()))
	}
	return 2 * ch.tokens
}

// maxReportDelay returns the time in which the owner learns of a charge that it hasn't decided.
// With slack, it grows with the cluster.
func (t *trial) maxReportDelay() time.Duration {
	usual := changeTimeout + t.setup.timeout()
	if t.rule.Slack() == 0 {
		return usual
	}
	return usual + changeTimeout*time.Duration(len(t.servers(span{0, forever})))/10
}

// arrival returns the time by which the owner has the charge of a call, if it gets it at all.
func (t *trial) arrival(c *call) time.Duration {
	if c.isExact() {
		return c.to
	}
	return t.after(c, c.to, t.maxReportDelay())
}

// forgottenAt returns the time from which the price of a fault includes the charge of a call.
func (t *trial) forgottenAt(c *call, arrived time.Duration) time.Duration {
	uncopied := span{c.from, arrived + t.copyTime()}
	for _, x := range t.touching(c, span{c.from, forever}) {
		switch {
		case x.losesCopies:
			if arrived > t.savedBy(x) {
				return x.from
			}
		case x.crashes() && x.hitsAHolder && uncopied.overlaps(x.lasted):
			return x.from
		case x.splits() && uncopied.overlaps(x.span): // a merge in doubt keeps only the larger count
			return x.from
		}
	}
	return forever
}

// chargedInVain returns the time in which a refused call may be charged.
func (t *trial) chargedInVain(ch *charge) span {
	hasAsked := ch.length() > 0 || ch.Allowed
	// The other key refuses it for the first time at this replica, or in a race for the last token.
	needsRefund := ch.other != nil && (ch.Allowed || ch.err != nil) && !t.wasDeniedBefore(ch.other)
	refunded := ch.to + t.maxReportDelay()
	switch {
	case ch.isInDoubt && hasAsked:
		return span{ch.from, forever}
	case ch.method == waitMethod && ch.RetryAfter == 0:
		return span{ch.from, forever} // its turn comes back only if nobody waits behind it
	case ch.method == waitMethod && ch.length() > t.setup.roundTrip():
		return ch.span // it stood in line, and others were told later turns; a move of the key can cost it its own
	case !needsRefund:
		return never
	case ch.requester.life.to <= refunded:
		return span{ch.from, forever}
	}
	return span{ch.from, refunded}
}

// wasDeniedBefore reports whether the requester's last answer of the owner was a denial that still
// lasts. A repeated denial ends sooner than it says, by the round trip of the first one.
func (h *history) wasDeniedBefore(c *call) bool {
	for _, earlier := range slices.Backward(c.key.calls[:c.index]) {
		if earlier.requester == c.requester && earlier.to <= c.from && earlier.isExact() {
			return c.to-earlier.from < min(earlier.RetryAfter-h.setup.roundTrip(), time.Minute)
		}
	}
	return false
}

// reset ends the charges before a call of Reset.
func (t *trial) reset(r *charge) {
	arrived := t.arrival(r.call)
	for _, ch := range t.charges {
		if ch.from <= arrived {
			ch.certain.to = min(ch.certain.to, r.from)
		}
		if r.certain.to == forever && t.arrival(ch.call) <= r.from {
			ch.possible.to = min(ch.possible.to, r.to)
		}
	}
}
