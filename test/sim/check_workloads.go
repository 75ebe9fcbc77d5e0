package sim

import (
	"slices"
	"time"
)

// This file has the checks and audits of the workloads that the oracle doesn't fit.

// checkSlots checks that a slot is granted exactly if one is free.
func checkSlots(t *trial) {
	for _, c := range t.calls {
		switch {
		case !c.hasAnswer(), c.isAtLeaver():
		case c.Allowed:
			t.checkGrant(c)
		case c.method == acquireMethod:
			t.checkNoSlot(c)
		}
	}
}

// runningAt returns the other requests that hold a slot when a call returns.
func (t *trial) runningAt(c *call) []*call {
	return filter(t.calls, func(other *call) bool {
		return other != c && other.held.from <= c.to && c.to < min(other.held.to, other.requester.staysUntil())
	})
}

func (t *trial) checkGrant(c *call) {
	limit, _ := t.rule.Concurrent()
	running := t.runningAt(c)
	if c.Degraded {
		running = filter(running, func(other *call) bool { return other.requester == c.requester })
		if !slices.ContainsFunc(t.outages, (*outage).maySplit) {
			replicas := t.upDuring(c.span)
			limit = max(1, limit/int64(max(1, len(replicas))))
		}
	} else {
		running = filter(running, func(other *call) bool { return t.ownerKnows(other, c) })
	}
	if int64(len(running)) >= limit {
		t.violate(Over, c, "these requests run: %v", running)
	}
}

// checkNoSlot checks a denial by the owner or by a local share.
func (t *trial) checkNoSlot(c *call) {
	needed, _ := t.rule.Concurrent()
	linger := 2 * t.setup.timeout() // until the owner has learned of a release
	if slices.ContainsFunc(t.outages, func(o *outage) bool { return o.overlaps(span{c.from - slotLifetime, c.to}) }) {
		linger += 2 * slotLifetime // a message may be held back, and then count for its whole lifetime
	}
	if c.Degraded {
		needed = 1
	}
	mayHold := func(other *call) bool {
		isDenied := other.method == acquireMethod && other.isExact() && !other.Allowed && !t.mayBeOvertaken(other)
		holds := span{other.from, t.after(other, max(other.to, other.held.to), linger)}
		return other != c && !isDenied && holds.overlaps(c.span) && (!c.Degraded || other.requester == c.requester)
	}
	if int64(len(filter(t.calls, mayHold))) < needed && !t.mayBeOvertaken(c) {
		t.violate(Early, c, "fewer than %d requests may run or wait", needed)
	}
}

// mayBeOvertaken reports whether the slot for a call may have gone to a caller that waits at the
// same replica. Those come first, even if they began to wait after the owner's answer had left.
func (t *trial) mayBeOvertaken(c *call) bool {
	return slices.ContainsFunc(t.calls, func(other *call) bool {
		return other.method != acquireMethod && other.requester == c.requester && other.overlaps(c.span)
	})
}

// slotLifetime is the time after which an owner forgets the running requests of a silent replica.
const slotLifetime = 3 * time.Second

// ownerKnows reports whether the owner that decides c must know of a running request.
func (t *trial) ownerKnows(running, c *call) bool {
	during := span{running.from, c.to}
	hides := func(x *exposure) bool { return !x.crashes() }
	return running.isExact() && !slices.ContainsFunc(slices.Concat(t.touching(running, during), t.touching(c, during)), hides)
}

// auditSlots checks that all slots are free when no request runs.
func auditSlots(c *client) {
	limit, _ := c.key.rule.Concurrent()
	for range limit {
		made, release := acquire(c, 0)
		defer release()
		if !made.passed() {
			c.round.violate(Early, "no request runs under %q, but: %v", c.key.limits, made)
		}
	}
}

// auditCalendar also checks that a calendar window ends at midnight, as long as all clocks agree.
func auditCalendar(c *client) {
	d := c.decide(peekMethod, c.requester.Peek, 1)
	isRunning := d.Limit.Calendar && d.Remaining < d.Limit.Capacity()-1
	if !isRunning || c.round.isSkewed {
		return
	}
	const tolerance = 5 * time.Second // a copy may be in flight for so long
	end := c.requester.Clock.Wall().Add(d.ResetAfter).UTC()
	// Each transit makes a copy's window end later.
	if late := end.Sub(end.Round(24 * time.Hour)); late < -tolerance || late > tolerance+c.round.longestTransit() {
		c.round.violate(OffCalendar, "the window of %q ends at %v", c.key.limits, end)
	}
}

// checkNewcomers checks that an owner never denies the first request of a key.
func checkNewcomers(t *trial) {
	for _, c := range t.calls {
		if c.isExact() && !c.Allowed {
			t.violate(Early, c, "")
		}
	}
}

// auditLowerLimit checks a key, unless the replica with the new limit has ended too soon.
func auditLowerLimit(c *client) {
	if c.requester.InForce(c.key.rule, "") != c.key.rule {
		peek(c)
	}
}

// checkLowerLimit checks a key that has used much more than its new limit: it has no tokens, and no
// debt.
func checkLowerLimit(t *trial) {
	usage := t.charges[0]
	for _, c := range t.calls[1:] {
		if c.Allowed && usage.certain.covers(c.span) {
			t.violate(Forgotten, c, "the lower limit has tokens")
		}
		if c.RetryAfter > 2*t.limit().Per { // a sliding window needs two periods
			t.violate(Early, c, "the lower limit leaves a debt")
		}
	}
}
