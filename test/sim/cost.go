package sim

import (
	"slices"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

// Cost is what faults have cost the clients. It follows from their calls and the schedule alone.
type Cost struct {
	Lost      int64 // tokens of quotas that were served, but not charged
	Extra     int64 // tokens of quotas that were charged, but not served
	Over      int64 // admissions that a single replica would have denied
	Early     int64 // denials that it would have admitted
	Slots     int64 // slots that were granted over the limit
	Forgotten int64 // keys without calls during the burst that have lost a charge or a block
	// Recovery is the time from a crash, or the end of another fault, to the last degraded
	// decision.
	Recovery time.Duration

	// The load, to which these figures compare.
	Bursts  int64
	Calls   int64
	Served  int64 // tokens of quotas
	Resting int64 // keys without calls during the burst
}

// Add adds the cost of other bursts.
func (c *Cost) Add(other Cost) {
	c.Lost += other.Lost
	c.Extra += other.Extra
	c.Over += other.Over
	c.Early += other.Early
	c.Slots += other.Slots
	c.Forgotten += other.Forgotten
	c.Recovery += other.Recovery
	c.Bursts += other.Bursts
	c.Calls += other.Calls
	c.Served += other.Served
	c.Resting += other.Resting
}

// cost returns the part of one key in the cost of a round.
func (t *trial) cost() (cost Cost) {
	switch {
	case t.isSlot():
		limit, _ := t.rule.Concurrent()
		isOver := func(c *call) bool { return c.passed() && int64(len(t.runningAt(c))) >= limit }
		cost.Slots = int64(len(filter(t.calls, isOver)))
	case t.isCountable():
		cost = t.balance()
		cost.Over, cost.Early = int64(len(t.admittedOver())), int64(len(filter(t.calls, t.isDeniedEarly)))
	}
	cost.Calls = int64(len(t.calls))
	return cost
}

// isCountable reports whether the key's count should be the sum of its admissions.
func (t *trial) isCountable() bool {
	isReset := func(c *call) bool { return c.method == resetMethod }
	resetsAll := func(o *outage) bool { return o.situation == promise.CopiesLost && t.setup.Disks == "" }
	wasReset := slices.ContainsFunc(t.calls, isReset) || slices.ContainsFunc(t.outages, resetsAll)
	return t.workload.check == nil && len(t.calls) > 0 && !wasReset
}

// balance compares the audit of a quota with what its clients were served.
func (t *trial) balance() Cost {
	l, audit := t.limit(), t.calls[len(t.calls)-1]
	if !isQuota(l) || audit.method != peekMethod || t.workload.isCostly {
		return Cost{}
	}
	var least, most int64
	for _, c := range t.calls {
		switch {
		case c.passed(), c.settles != nil && !c.interrupted:
			least, most = least+c.tokens, most+c.tokens
		case !c.isRefused(): // nobody saw the answer
			least, most = least+min(0, c.tokens), most+max(0, c.tokens)
		}
	}
	least, charged := min(least, l.Capacity()), l.Capacity() // a Peek shows no debt
	if audit.Allowed {
		charged -= audit.Remaining + audit.cost
	}
	if t.workload.isResting() {
		return Cost{Resting: 1, Forgotten: int64(count(charged < least))}
	}
	return Cost{Served: least, Lost: max(0, least-charged), Extra: max(0, charged-most)}
}

// admittedOver returns the admissions that a single replica would have denied, even with the slack.
func (t *trial) admittedOver() (over []*call) {
	var within []tokensAt
	for _, c := range filter(t.calls, (*call).passed) {
		lacksTokens := func(l bucket.Limit) bool {
			return used(l, within, c.decided.to, t.backAtMost)+c.cost > l.Capacity()+t.rule.Slack()
		}
		if c.cost > 0 && slices.ContainsFunc(t.rule.Limits(), lacksTokens) {
			over = append(over, c)
		} else {
			within = append(within, tokensAt{c.tokens, c.decided.from})
		}
	}
	return over
}

// isDeniedEarly reports whether a call was denied although the admissions had left it enough
// tokens.
func (t *trial) isDeniedEarly(c *call) bool {
	if !c.hasAnswer() || c.Allowed || c.cost == 0 || c.Reason == bucket.ByPenalty {
		return false
	}
	var admitted []tokensAt
	for _, other := range t.calls {
		if other.from <= c.to && other.tokens > 0 && !other.isRefused() {
			admitted = append(admitted, tokensAt{other.tokens, other.to})
		}
	}
	return !slices.ContainsFunc(t.rule.Limits(), func(l bucket.Limit) bool {
		return used(l, admitted, c.from-t.setup.timeout(), t.backAtLeast)+c.cost+t.rule.Slack() > l.Capacity()
	})
}

// recovery returns Cost.Recovery for the key.
func (t *trial) recovery() (longest time.Duration) {
	for _, c := range t.calls {
		if !c.hasAnswer() || !c.Degraded || c.cost == 0 || c.isAtLeaver() {
			continue
		}
		repaired := t.loadBegan
		for _, o := range t.outages {
			switch {
			case o.isNormal(), o.from > c.to:
			case o.crashes(): // a crash loop must not delay the takeover
				repaired = max(repaired, o.from)
			default:
				repaired = max(repaired, o.lasted.to)
			}
		}
		longest = max(longest, c.from-repaired)
	}
	return longest
}
