package sim

import (
	"slices"

	"github.com/shoal-dev/shoal/bucket"
)

// checkPenalties checks that the owner penalizes a key once it was denied too often, and not
// before.
func (t *trial) checkPenalties(c *call) {
	if c.Allowed && t.isPenalized(c) && !t.mayStartFromZero(c) {
		t.violate(Over, c, "a penalty lasts")
	}
	mayBePenalized := false
	for _, l := range t.rule.Penalties() {
		mayBePenalized = mayBePenalized || t.mostDenials(l, c) >= l.Capacity()
		if c.Allowed && t.leastDenials(l, c) >= l.Capacity() {
			t.violate(Over, c, "the penalty %v is used up", l)
		}
	}
	if c.Reason == bucket.ByPenalty && !mayBePenalized {
		t.violate(Early, c, "too few denials count for a penalty")
	}
}

// isPenalized reports whether the owner has announced a penalty that outlasts a call.
func (t *trial) isPenalized(c *call) bool {
	return slices.ContainsFunc(t.calls[:c.index], func(denial *call) bool {
		lasts := denial.isExact() && denial.Reason == bucket.ByPenalty && c.to+t.setup.timeout() < denial.from+denial.RetryAfter
		if !lasts || denial.tokens == 0 {
			return false
		}
		asCharge := *denial
		asCharge.Allowed, asCharge.from = true, t.remembered(denial).from
		return t.chargeOf(&asCharge).certain.covers(c.decided)
	})
}

// mostDenials returns how many denials may count for a penalty at the time of a call, with the call
// itself.
func (t *trial) mostDenials(l bucket.Limit, c *call) int64 {
	var denials []tokensAt
	for _, other := range t.calls {
		mayBeDenied := !other.isExact() || !other.Allowed
		if !mayBeDenied || other.tokens == 0 || other.from > c.to {
			continue
		}
		ch := t.chargeOf(other)
		denials = append(denials, tokensAt{t.mostTokens(ch), ch.made.to})
	}
	return used(l, denials, c.from-t.transitTime(c.to), t.backAtLeast)
}

// leastDenials returns how many denials must count for a penalty at the time of a call.
func (t *trial) leastDenials(l bucket.Limit, c *call) int64 {
	if !isQuota(l) {
		return 0 // a penalized key's denials are free, and the checker can't tell which those were
	}
	denials := filter(t.calls[:c.index], func(other *call) bool {
		isDenial := other.isExact() && !other.Allowed && other.method == takeMethod && other.to <= c.from
		between := span{other.from, c.to}
		return isDenial && !t.isTouched(other, between) && !t.isTouched(c, between)
	})
	return int64(len(denials))
}
