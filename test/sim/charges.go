package sim

import (
	"slices"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

// This file says what each call has done to the buckets of its key: from when the owner may have its charge, from
// when it must, and from when the charge may be forgotten.

// charge is the effect of a call on the limits of its key.
type charge struct {
	*call
	most     int64         // tokens, if the charge can count twice
	made     span          // the tokens begin to come back at some time in it
	possible span          // the owner may have the charge
	certain  span          // the owner must have it
	copied   time.Duration // from then on the standby has it too
	reset    time.Duration // from then on a Reset may have undone it
	isLate   bool          // the owner has heard of it only after an outage
	side     side          // if only one side of a split has the charge
}

// isEverywhere reports whether every owner must have the charge in some time, on whichever side of a split.
func (ch *charge) isEverywhere(during span) bool {
	return ch.certain.covers(during) && ch.side == side{}
}

// mayBeForgiven reports whether the owner may have been in doubt whether the tokens had come back.
func (ch *charge) mayBeForgiven(l bucket.Limit) bool { return ch.isLate && !isQuota(l) }

// never is the empty span.
var never = span{forever, -forever}

// side is one side of a split. Its zero value is the whole cluster.
type side struct {
	split    *exposure
	isInside bool
}

func (t *trial) findCharges() {
	var resets []*charge
	for _, c := range t.calls {
		if c.tokens == 0 && c.method != resetMethod {
			continue
		}
		ch := t.chargeOf(c)
		if c.method == resetMethod {
			resets = append(resets, ch)
		} else if ch.possible != never {
			t.charges = append(t.charges, ch)
		}
	}
	for _, r := range resets {
		t.reset(r)
	}
}

func (t *trial) chargeOf(c *call) *charge {
	ch := &charge{call: c, most: c.tokens, made: c.decided, possible: span{c.from, forever}, certain: never, copied: forever, reset: forever}
	if c.hasHungUp() {
		ch.made.to += t.setup.timeout() // its request may still be on the way
	}
	arrived := t.arrival(c)
	if t.mayBeHeldBack(c) {
		ch.made.to = arrived
	}
	ch.most += t.unrefundedTries(c) * c.tokens
	if c.isRefused() {
		ch.possible = t.chargedInVain(c)
		return ch
	}
	if c.BySlack {
		ch.made.to = arrived // this is why slack may deny early
	}
	if t.mayRepeat(c, arrived) {
		ch.most += c.tokens
	}
	if !t.mustCharge(c, arrived) {
		return ch
	}
	ch.copied = t.after(c, arrived, t.copyTime())
	ch.side = t.sideOf(c)
	ch.isLate = c.Degraded || arrived > c.to+t.reportTime()
	ch.certain = span{arrived, t.forgottenAt(ch)}
	return ch
}

// unrefundedTries returns how many earlier tries of a Wait may stay charged. Each is a request that was refused after
// a timeout. An owner that has lost the asker from its view still decides its requests, but gets none of its refunds.
func (t *trial) unrefundedTries(c *call) int64 {
	if c.method != waitMethod || !slices.ContainsFunc(t.touching(c, c.span), (*exposure).splits) {
		return 0
	}
	return int64(c.length() / t.setup.timeout())
}

// mayBeHeldBack reports whether a request without an answer may reach the owner only after a silence. An owner
// that has had no earlier request from the asker can't tell how old it is, and charges it as new.
func (t *trial) mayBeHeldBack(c *call) bool {
	holdsBack := func(x *exposure) bool { return x.isNetwork() && !x.isDelay() }
	isUnanswered := c.hasHungUp() || c.Degraded && c.length() >= t.setup.timeout()/4
	return isUnanswered && slices.ContainsFunc(t.touching(c, c.span), holdsBack)
}

// reportTime returns the time in which the owner hears of a charge that it hasn't decided.
func (t *trial) reportTime() time.Duration {
	usual := changeTime + t.setup.timeout()
	if t.rule.Slack() == 0 {
		return usual
	}
	const beat = 100 * time.Millisecond // for each replica
	return usual + beat*time.Duration(len(t.servers(span{0, forever})))
}

// arrival returns the time by which the owner has the charge of a call, if it gets it at all.
func (t *trial) arrival(c *call) time.Duration {
	if c.isExact() {
		return c.to
	}
	return t.after(c, c.to, t.reportTime())
}

// mayRepeat reports whether two owners can charge a call. After a change of the owner without a transfer, the
// next owner can't know the id of a request.
func (t *trial) mayRepeat(c *call, arrived time.Duration) bool {
	underWay := span{c.from, arrived}
	isQuick := c.isExact() && c.length() <= t.setup.roundTrip()
	// A silent replica may have admitted the request too, and the next owner then gets its copy.
	wasAskedTwice := slices.ContainsFunc(t.touching(c, c.span), (*exposure).isNetwork)
	if c.method == waitMethod && wasAskedTwice {
		return true // it asks again after a degraded denial, which a slow owner may have charged
	}
	if wasAskedTwice && c.length() >= t.setup.timeout()/2 {
		underWay.to += t.reportTime() // the standby may have admitted it too, though the owner's answer came first
	}
	return !isQuick && slices.ContainsFunc(t.touching(c, underWay), func(x *exposure) bool {
		endsOwner := x.degrades() && !x.isNetwork()
		return x.splits() || endsOwner && (wasAskedTwice || underWay.overlaps(x.lasted))
	})
}

// mustCharge reports whether the owner has to get the charge of a call that wasn't refused.
func (t *trial) mustCharge(c *call, arrived time.Duration) bool {
	switch {
	case c.settles != nil && c.tokens < 0:
		return t.mustRefund(c, arrived)
	case !c.passed():
		return false // nobody saw the result
	case c.isExact():
		return true
	case c.Degraded && c.isAtLeaver(), c.asker.life.to <= arrived && t.endsWithoutReport(c):
		return false
	case c.Degraded && (t.rule.FailurePolicy() == bucket.Allow || !t.mayDegrade(c)):
		return false
	}
	return !t.mayLackRoom(c)
}

// mayLackRoom reports whether the asker of a call may have had too many unreported charges to keep another one. It
// has to count that. The same metric also counts what an owner forgives, so a rise alone proves nothing.
func (t *trial) mayLackRoom(c *call) bool {
	if !t.counters.forgivenTokens.at(c.asker, span{c.from, c.to + t.reportTime()}) {
		return false
	}
	return t.mostUnreported(c.asker, c.to+t.reportTime()) >= promise.MaxUnreported(t.maxMemory(c.asker))
}

// mostUnreported returns how much a replica may have to report at some time: its calls that no owner has decided,
// and their keys.
func (h *history) mostUnreported(p *process, at time.Duration) (n int64) {
	for _, k := range h.keys {
		calls := filter(k.calls, func(c *call) bool { return c.asker == p && c.from <= at && !c.isExact() })
		if len(calls) > 0 {
			n += 1 + int64(len(calls))
		}
	}
	return n
}

// endsWithoutReport reports whether the asker of a call has ended in a way that can lose what it has admitted alone.
func (t *trial) endsWithoutReport(c *call) bool {
	isKilled := c.asker.closing == forever
	return isKilled || !t.isUntouched(c, span{c.asker.closing, c.asker.life.to})
}

// sideOf returns the side of a split whose owner has decided a call, if the schedule tells.
func (t *trial) sideOf(c *call) side {
	for _, x := range t.touching(c, c.span) {
		if x.splits() && x.isAlone && x.is(split, paused) && x.lasted.covers(c.span) && c.isExact() {
			return side{x, x.hitsProcess(c.asker)}
		}
	}
	return side{}
}

// forgottenAt returns the time from which the table lets a charge be forgotten.
func (t *trial) forgottenAt(ch *charge) time.Duration {
	at, uncopied := forever, span{ch.from, ch.copied}
	for _, x := range t.exposures {
		isInCrash := (x.crashes() || x.is(crashLoop)) && x.hitsAHolder && uncopied.overlaps(x.lasted)
		isInSplit := x.splits() && x.touches(ch.call) && uncopied.overlaps(x.span) && x != ch.side.split
		if isInCrash || isInSplit {
			at = min(at, x.from)
		}
	}
	for _, l := range t.losses {
		switch {
		case ch.from <= l.gone && ch.copied > l.savedBy:
			at = min(at, l.from)
		case ch.from > l.gone && ch.from <= l.to && t.setup.Disks != "":
			at = min(at, l.to) // of the new count and the saved one, only the larger stays
		}
	}
	return at
}

// chargedInVain returns the time in which a refused call may be charged: promise.FreeRefusals, with its fine print.
func (t *trial) chargedInVain(c *call) span {
	isCharged := t.mayHaveLateAnswer(c)
	switch {
	case c.method == waitMethod && c.RetryAfter == 0:
		return span{c.from, forever} // it has given up its turn, which comes back only if nobody waits behind it
	case c.other != nil && t.wasRefusedBefore(c):
		isCharged = false
	case c.other != nil && (c.Allowed || c.err != nil):
		isCharged = true // the first refusal at a replica, or a race for the last token
	}
	if !isCharged {
		return never
	}
	if c.Allowed && c.Degraded { // a fault has hit this key, and the request may have no id for its refund
		return span{c.from, forever}
	}
	refunded := t.after(c, c.to, t.reportTime())
	hitsTheRefund := func(x *exposure) bool { return !x.isDelay() || x.splits() }
	if c.isAtLeaver() || c.asker.life.to <= refunded || slices.ContainsFunc(t.touching(c, span{c.from, refunded}), hitsTheRefund) {
		return span{c.from, forever}
	}
	return span{c.from, refunded}
}

// mayHaveLateAnswer reports whether some replica may have decided a call, besides the one whose decision it has. A call
// that took no time has asked nobody.
func (t *trial) mayHaveLateAnswer(c *call) bool {
	return c.length() > 0 && (t.mayDegrade(c) || len(t.touching(c, c.span)) > 0)
}

// wasRefusedBefore reports whether the asker of a TakeAll knew that the other key would refuse it.
func (t *trial) wasRefusedBefore(c *call) bool {
	return t.lastDenial(c.other) != nil
}

// lastDenial returns the owner's denial of an equal call at the same asker, if its RetryAfter lasts and the key
// hasn't been reset since. A repeated denial ends sooner than it says, by the round trip of the first one.
func (h *history) lastDenial(c *call) *call {
	for _, earlier := range slices.Backward(c.key.calls[:c.index]) {
		if earlier.method == resetMethod {
			return nil
		}
		isEqual := earlier.asker == c.asker && earlier.method == c.method && earlier.cost == c.cost
		isDenial := earlier.to <= c.from && earlier.isExact() && !earlier.Allowed
		lasts := c.to-earlier.from < min(earlier.RetryAfter-h.setup.roundTrip(), time.Minute)
		if isEqual && isDenial && lasts {
			return earlier
		}
	}
	return nil
}

// reset ends the charges before a call of Reset.
func (t *trial) reset(r *charge) {
	isFinal := r.certain.to == forever && r.side == side{}
	arrived := t.arrival(r.call)
	for _, ch := range t.charges {
		if ch.from <= arrived {
			ch.certain.to, ch.reset = min(ch.certain.to, r.from), min(ch.reset, r.from)
		}
		if isFinal && t.arrival(ch.call) <= r.from {
			ch.possible.to = min(ch.possible.to, r.to)
		}
	}
}
