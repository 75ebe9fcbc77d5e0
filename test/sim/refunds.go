package sim

import (
	"errors"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster"
)

// A refund has its effect, or is counted as ignored. The metric names no key, so it excuses all refunds that were
// under way when it rose.

// mustRefund reports whether a Settle with a lower cost has to take effect. forgottenAt says if a crash may undo it.
func (t *trial) mustRefund(c *call, arrived time.Duration) bool {
	sinceCharge := span{c.settles.from, arrived}
	isRepeated := !c.interrupted && errors.Is(c.err, cluster.ErrNoOwner)
	switch {
	case !c.passed() && !isRepeated:
		return false // nobody saw the result
	case c.passed() && !c.Degraded && !c.settles.Degraded && t.isUntouched(c, sinceCharge):
		return true // there is no reason to ignore it
	case t.isLostDuring(sinceCharge), slices.ContainsFunc(t.touching(c, sinceCharge), (*exposure).splits):
		return false // if two versions of a bucket meet, the larger count stays
	case c.asker.life.to <= arrived && t.endsWithoutReport(c):
		return false
	}
	return !t.mayBeCounted(c, span{c.from, arrived})
}

// mayBeCounted reports whether a refund may have been counted as ignored in some time. The asker does that, but the
// refund of a degraded charge travels in a report, and then the receiver may.
func (t *trial) mayBeCounted(c *call, during span) bool {
	switch {
	case during.to >= t.counters.read:
		return true
	case c.settles.Degraded:
		return t.counters.ignoredRefunds.anywhere(during)
	}
	return t.counters.ignoredRefunds.at(c.asker, during)
}
