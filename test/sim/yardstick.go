package sim

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// The yardstick is a single replica with the same rule. The checker doesn't know exactly when each charge has
// reached the owner, so it computes the least and the most that such a replica could have used.
//
// One formula serves all algorithms, and shares no code with them. A bucket was full at some time s. Since then it
// has used the charges minus the tokens that have come back, and no other s gives a larger difference (Le Boudec
// and Thiran, Network Calculus, 2001, section 1.2).

// tokensAt are tokens that were charged at a time.
type tokensAt struct {
	tokens int64
	at     time.Duration
}

// used returns the tokens that a limit has used at the time now. back returns the tokens that come back in a span.
func used(l bucket.Limit, charges []tokensAt, now time.Duration, back func(bucket.Limit, span) float64) int64 {
	slices.SortFunc(charges, func(a, b tokensAt) int { return cmp.Compare(b.at, a.at) })
	var sum int64
	var largest float64
	for _, c := range charges {
		sum += c.tokens
		largest = max(largest, float64(sum)-back(l, span{min(c.at, now), now}))
	}
	if isQuota(l) {
		return max(0, sum) // with the refunds
	}
	return int64(math.Ceil(largest))
}

// isQuota reports whether no token comes back during a simulation.
func isQuota(l bucket.Limit) bool { return l.Per >= bucket.Month }

// isSteady reports whether the tokens come back one by one.
func isSteady(l bucket.Limit) bool {
	return l.Algorithm == bucket.TokenBucket || l.Algorithm == bucket.LeakyBucket
}

// rounding is larger than the errors of floats, and smaller than any fraction of a token that matters.
const rounding = 1e-6

// backAtMost returns the most tokens that can come back in a span.
func (t *trial) backAtMost(l bucket.Limit, s span) float64 {
	periods := float64(s.length()) / float64(l.Per)
	switch {
	case l.Calendar:
		periods = float64(count(s.overlaps(span{t.midnight, t.midnight + t.transitTimeIn(span{0, t.midnight})})))
	case l.Algorithm == bucket.FixedWindow, l.Algorithm == bucket.SlidingWindow:
		periods = math.Ceil(periods) // a window may end at once
	case l.Algorithm == bucket.SlidingLog:
		periods = math.Floor(periods)
	}
	return periods*float64(l.Count) + rounding
}

// backAtLeast returns the tokens that must have come back in a span.
func (t *trial) backAtLeast(l bucket.Limit, s span) float64 {
	periods := float64(s.length()) / float64(l.Per)
	switch {
	case l.Calendar:
		periods = float64(count(s.from < t.midnight && t.midnight <= s.to))
	case l.Algorithm == bucket.FixedWindow, l.Algorithm == bucket.SlidingLog:
		periods = math.Floor(periods)
	case l.Algorithm == bucket.SlidingWindow:
		periods = max(0, math.Floor(periods)-1) // the window before still counts
	}
	return max(0, periods*float64(l.Count)-rounding)
}

// count returns 1 if the condition holds.
func count(condition bool) int {
	if condition {
		return 1
	}
	return 0
}

// transitTime returns how much later tokens may come back because their bucket has moved by now. Only durations
// travel, so the time on the way makes a bucket stricter.
func (t *trial) transitTime(now time.Duration) time.Duration { return t.transitTimeIn(span{now, now}) }

// transitTimeIn is transitTime for a bucket that was never full in a span. It keeps the delays of all moves.
func (t *trial) transitTimeIn(s span) (transit time.Duration) {
	for _, x := range t.exposures {
		if s.overlaps(span{x.from, x.to + t.setup.pace(4*time.Second)}) {
			transit += t.setup.timeout() + 2*x.By + t.lastCopyDelay(x)
		}
	}
	return transit
}

// lastCopyDelay returns how long the last copy of a crashed owner may have waited for its paused standby.
func (t *trial) lastCopyDelay(pause *exposure) time.Duration {
	if !pause.is(paused) || !pause.hitsAHolder {
		return 0
	}
	endsOwner := func(x *exposure) bool { return x.crashes() && x.hitsAHolder && pause.lasted.contains(x.from) }
	if !slices.ContainsFunc(t.exposures, endsOwner) {
		return 0
	}
	return pause.lasted.length()
}

// least returns the tokens that a limit must have used when the owner decides a call.
func (t *trial) least(l bucket.Limit, c *call) (least int64) {
	// If a crash forgets a turn, the next owner gives its tokens to later requests.
	turnForgotten := forever
	if c.hasHadTurn() {
		turnForgotten = t.chargeOf(c).certain.to
	}
	for _, s := range t.sidesFor(c) {
		// After a split, the larger count stays. A side without the earlier count has started from zero.
		var since time.Duration
		if s.split != nil && !slices.ContainsFunc(s.split.holders, func(name string) bool { return s.split.hits(name) == s.isInside }) {
			since = s.split.to
		}
		least = max(least, t.leastOf(l, c, func(ch *charge) bool {
			isOnSide := ch.side == s || ch.side == side{} && ch.from >= since
			return isOnSide && !ch.mayBeForgiven(l) && !t.mayBeReplaced(l, ch, c) && ch.from <= turnForgotten && t.mustKnow(c, ch)
		}))
	}
	return least
}

// mayBeReplaced reports whether a call may meet the count of another side of a split in place of a charge. That count
// was the larger one when they met, but in a window or a log its tokens may come back sooner.
func (t *trial) mayBeReplaced(l bucket.Limit, ch *charge, c *call) bool {
	if isSteady(l) || isQuota(l) {
		return false
	}
	return slices.ContainsFunc(t.exposures, func(x *exposure) bool {
		isStillSplit := x.is(split) && c.to < x.lasted.to
		return x.splits() && !isStillSplit && x.overlaps(span{ch.from, c.to}) &&
			slices.ContainsFunc(t.calls, func(other *call) bool { return x.touches(other) && x.overlaps(other.span) })
	})
}

// mustKnow reports whether a charge has reached the owner that decides a call, apart from splits.
func (t *trial) mustKnow(c *call, ch *charge) bool {
	isUnread := func(l loss) bool { return ch.from <= l.gone && l.overlaps(c.span) } // from the snapshots
	return ch.certain.covers(c.decided) && !slices.ContainsFunc(t.losses, isUnread)
}

// sidesFor returns the sides of splits whose counts the owner of a call must have. Without any, the checker
// doesn't know what that owner has counted.
func (t *trial) sidesFor(c *call) (sides []side) {
	if own := t.sideOf(c); own != (side{}) {
		sides = append(sides, own)
	}
	if t.mayStartFromZero(c) {
		if t.flooded.Load() {
			return nil
		}
		return sides
	}
	sides = append(sides, side{})
	for _, x := range t.exposures {
		if x.splits() && x.isAlone && x.to < c.from {
			sides = append(sides, side{x, true}, side{x, false})
		}
	}
	return sides
}

// leastOf returns the tokens that some of the charges before a call must have used, less all possible refunds.
func (t *trial) leastOf(l bucket.Limit, c *call, counts func(*charge) bool) int64 {
	var charges []tokensAt
	for _, ch := range t.charges {
		isRefund := ch.tokens < 0
		if isRefund && ch.possible.overlaps(c.span) || !isRefund && ch.index < c.index && counts(ch) {
			charges = append(charges, tokensAt{ch.tokens, ch.made.from})
		}
		wasLate := ch.Degraded || ch.length() >= t.setup.timeout()/4
		isRefundedLate := ch.isRefused() && wasLate || ch.hasHungUp()
		if isRefundedLate && ch.from <= c.to && (t.mayRefundOthers(l, ch) || t.mayRefundLostCharge(ch, c)) {
			charges = append(charges, tokensAt{-ch.tokens, min(c.to, t.after(ch.call, ch.to, t.reportTime()))})
		}
	}
	least := used(l, charges, c.decided.to, t.backAtMost)
	if l.Algorithm == bucket.SlidingLog {
		return min(least, l.Capacity()) // a log has no debt
	}
	return least
}

// mayRefundOthers reports whether the late refund of a charge in vain may free other tokens. A token bucket can't tell
// whether its tokens have come back before, and a log whether it had room for them.
func (t *trial) mayRefundOthers(l bucket.Limit, ch *charge) bool {
	isLog := l.Algorithm == bucket.SlidingLog
	if !isQuota(l) {
		return isSteady(l) || isLog
	}
	mayBeReported := slices.ContainsFunc(t.exposures, func(x *exposure) bool { return x.touches(ch.call) && x.overlaps(ch.span) })
	return isLog && mayBeReported
}

// mayRefundLostCharge reports whether a standby may have charged a refused request, and refunded it before the call c
// as the owner of buckets that have lost that charge.
func (t *trial) mayRefundLostCharge(ch *charge, c *call) bool {
	asksStandby := slices.ContainsFunc(t.touching(ch.call, ch.span), (*exposure).isNetwork)
	return asksStandby && slices.ContainsFunc(t.losses, func(l loss) bool {
		untilRefund := span{ch.from, min(c.to, t.arrival(ch.call))}
		return untilRefund.contains(l.from) && ch.asker.life.to > l.gone
	})
}

// most returns the tokens that the charges of a time may have used at the time now, without the call c.
func (t *trial) most(l bucket.Limit, c *call, during span, now time.Duration) int64 {
	return t.mostOf(l, c, during, now, func(*charge) bool { return true })
}

// keptByRefunds returns how much later a token bucket gets full, because a refund leaves the share of its charge that
// may have come back. It counts the charges in vain during outages that were refunded before a time.
func (t *trial) keptByRefunds(l bucket.Limit, before time.Duration) (kept, last time.Duration) {
	for _, ch := range t.charges {
		if isSteady(l) && ch.isRefused() && ch.Degraded && ch.possible.to < before {
			kept += min(ch.possible.length(), t.reportTime()+2*t.setup.timeout()) * time.Duration(ch.tokens) / time.Duration(l.Capacity())
			last = max(last, ch.possible.to)
		}
	}
	return kept, last
}

// mostOf is most for some of the charges.
func (t *trial) mostOf(l bucket.Limit, c *call, during span, now time.Duration, counts func(*charge) bool) int64 {
	var charges []tokensAt
	for _, ch := range t.charges {
		switch {
		case !counts(ch):
		case ch.call == c && c.Degraded && c.length() > 0:
			// A slow owner may have charged this very request, and its copy have reached the standby first.
			charges = append(charges, tokensAt{ch.most, ch.made.to})
		case ch.call == c:
			charges = append(charges, tokensAt{max(0, ch.most-ch.tokens), ch.made.to})
		case ch.tokens < 0 && ch.isEverywhere(during):
			charges = append(charges, tokensAt{ch.tokens, ch.made.to})
		case ch.tokens > 0 && ch.possible.overlaps(during):
			charges = append(charges, tokensAt{ch.most, ch.made.to})
			if c.Degraded && ch.Degraded && ch.to >= during.from {
				// The standby may have admitted the request, and got a slow owner's charge for it too.
				charges = append(charges, tokensAt{ch.tokens, ch.made.to})
			}
		}
	}
	kept, lastRefund := t.keptByRefunds(l, during.from)
	return used(l, charges, now, func(l bucket.Limit, s span) float64 {
		transit := t.transitTimeIn(span{min(s.from, c.to), c.to})
		if s.from <= lastRefund {
			transit += kept
		}
		return t.backAtLeast(l, span{min(s.from, s.to-transit), s.to - transit})
	})
}
