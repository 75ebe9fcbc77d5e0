package sim

import (
	"errors"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster"
)

// A refund has its effect, or is counted as ignored. The metric names no key, so it excuses all refunds that were
// under way when it rose.

// readInterval is the time between two readings of Metrics.IgnoredRefunds.
const readInterval = 8 * lookInterval

// ignoredRefunds says when that metric has risen.
type ignoredRefunds struct {
	read   time.Duration      // the time of the last reading
	tokens map[*process]int64 // at that time
	rises  []rise
}

// rise is a time in which a process has counted a refund as ignored.
type rise struct {
	span
	countedBy *process
}

// readIgnoredRefunds notes the rises since the last reading, if the next one is due.
func (r *round) readIgnoredRefunds() {
	since := span{r.ignored.read, r.now()}
	if since.length() < readInterval {
		return
	}
	tokens := map[*process]int64{}
	for _, p := range r.where(func(p *process) bool { return p.life.overlaps(since) }) {
		tokens[p] = p.Metrics().IgnoredRefunds
		if tokens[p] > r.ignored.tokens[p] {
			r.ignored.rises = append(r.ignored.rises, rise{since, p})
		}
	}
	r.ignored.read, r.ignored.tokens = since.to, tokens
}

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
	return during.to >= t.ignored.read || slices.ContainsFunc(t.ignored.rises, func(r rise) bool {
		return r.overlaps(during) && (r.countedBy == c.asker || c.settles.Degraded)
	})
}
