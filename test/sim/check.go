package sim

import (
	"errors"
	"fmt"
	"slices"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

// This file judges each call for a key. It is the specification:
//
//   - Every call gets an answer in time: checkAnswer.
//   - No merge invents a charge: checkNothingInvented. Only these two hold while faults overlap.
//   - A call is degraded only while a fault touches it: checkOwnerAnswers.
//   - A decision of the owner fits the charges that have reached it: checkExact.
//   - Slack adds no more than its bound: checkSlack.
//   - A fault adds no more than its bound: checkExcess.

// check judges all calls for the key.
func (t *trial) check(tier Tier) {
	recovered := t.end()
	for _, c := range t.calls {
		if c.interrupted {
			continue
		}
		t.checkAnswer(c)
		if tier != OverlappingFaults || c.from > recovered {
			t.checkOwnerAnswers(c)
		}
	}
	t.findCharges()
	t.checkNothingInvented()
	if tier == OverlappingFaults {
		return
	}
	if t.workload.check != nil {
		t.workload.check(t)
		return
	}
	for _, c := range t.calls {
		switch {
		case c.cost == 0, !c.hasAnswer():
		case c.refused && c.Allowed: // TakeAll shows the state after the refund
		case c.Degraded:
			t.checkFailsClosed(c)
		case c.BySlack && c.Allowed:
			t.checkSlack(c)
		default:
			t.checkExact(c)
		}
	}
	t.checkExcess()
}

func (t *trial) violate(p Promise, c *call, format string, args ...any) {
	text := fmt.Sprintf("%s key %q under %q: %v", t.workload.name, t.name, t.limits, c)
	if format != "" {
		text += ": " + fmt.Sprintf(format, args...)
	}
	v := Violation{Promise: p, Workload: t.workload.name, Text: text + "; " + t.describe(c), calls: t.calls[:c.index+1]}
	t.violations = append(t.violations, v)
}

// checkAnswer checks that a call neither hangs nor fails.
func (t *trial) checkAnswer(c *call) {
	timeout := c.timeout
	isDenial := func(earlier *call) bool { return earlier.cost > 0 && !earlier.Allowed }
	if c.length() > timeout && slices.ContainsFunc(t.calls[:c.index], isDenial) {
		timeout *= 3 // it may first wait twice for the answers to equal requests
	}
	if c.length() > timeout {
		t.violate(Slow, c, "it may take %v", timeout)
	}
	// The failure policy only decides, and reports carry only charges and refunds.
	needsOwner := c.cost == 0 && c.settles == nil && errors.Is(c.err, bucket.ErrNoOwner)
	if c.err != nil && !needsOwner && !c.hasHungUp() {
		t.violate(Degraded, c, "an error instead of a decision")
	}
}

// checkOwnerAnswers checks that only a fault keeps the owner from answering.
func (t *trial) checkOwnerAnswers(c *call) {
	// Settle repeats that the charge was degraded.
	isDegraded := c.Degraded && (c.settles == nil || c.settles.isExact())
	missesOwner := isDegraded || errors.Is(c.err, bucket.ErrNoOwner)
	if missesOwner && !c.hasHungUp() && !t.mayDegrade(c) {
		t.violate(Degraded, c, "")
	}
}

// checkNothingInvented checks the audit of a quota that nobody has lowered: only a call that was in
// flight when a fault struck may count more than once. With refunds, the larger count of a merge may
// be one that lacks them.
func (t *trial) checkNothingInvented() {
	isDecrease := func(c *call) bool { return c.tokens < 0 || c.other != nil }
	if !t.isCountable() || slices.ContainsFunc(t.calls, isDecrease) {
		return
	}
	l, audit := t.limit(), t.calls[len(t.calls)-1]
	if !isQuota(l) || audit.method != peekMethod || !audit.isExact() || !audit.Allowed || audit.Limit != l {
		return
	}
	var most int64
	for _, ch := range t.charges {
		if t.isInSteadyDelay(ch.call) {
			most += ch.tokens
		} else {
			most += t.mostTokens(ch)
		}
	}
	if shown := l.Capacity() - audit.cost - audit.Remaining; shown > most {
		t.violate(Overcharged, audit, "at most %d of %v were charged, not %d", most, l, shown)
	}
}

// checkExact compares a decision of the owner with the oracle, under every limit and penalty.
func (t *trial) checkExact(c *call) {
	for _, l := range t.rule.Limits() {
		if c.Allowed {
			t.checkAdmission(c, l)
		}
	}
	switch {
	case !c.Allowed:
		t.checkDenial(c)
	case c.method == waitMethod:
		t.checkTurn(c)
	}
	t.checkPenalties(c)
}

// checkAdmission checks an admission under one limit. Decision.Remaining shows the count of the
// owner, so a charge that is lost or counted twice shows at the next request.
func (t *trial) checkAdmission(c *call, l bucket.Limit) {
	least, most := t.least(l, c), t.most(l, c, c.span, c.from)
	shown := l.Capacity() - c.cost - c.Remaining
	switch {
	case least+c.cost > l.Capacity():
		t.violate(Over, c, "at least %d of %v are used", least, l)
	case c.method == waitMethod: // it shows the time of the reservation, not that of the turn
	case least > shown:
		t.violate(Forgotten, c, "at least %d of %v were used, not %d", least, l, shown)
	case c.Limit == l && most < shown:
		t.violate(Overcharged, c, "at most %d of %v were used, not %d", most, l, shown)
	}
}

// remembered returns the time whose charges a denial may rest on.
func (t *trial) remembered(denial *call) span {
	return span{denial.from - promise.DenialTTL - t.setup.timeout(), denial.to}
}

// checkDenial checks a denial by the owner: the key must lack the tokens until its RetryAfter.
func (t *trial) checkDenial(c *call) {
	if c.Reason == bucket.ByPenalty && len(t.rule.Penalties()) > 0 {
		return // see checkPenalties
	}
	if !slices.Contains(t.rule.Limits(), c.Limit) {
		t.violate(Early, c, "the rule has no limit %v", c.Limit)
		return
	}
	l, wait := c.Limit, max(0, c.RetryAfter-t.setup.timeout())
	if isQuota(l) {
		wait = 0
	}
	room := l.Capacity()
	if c.method == waitMethod && l.Algorithm == bucket.LeakyBucket {
		room = c.cost // RetryAfter is the time until its turn, at which the queue is empty
	}
	if most := t.most(l, c, t.remembered(c), c.from+wait); most+c.cost <= room {
		t.violate(Early, c, "after %v, at most %d of %v are used", wait, most, l)
	}
	// Reports of slack and turns in a queue are debts too.
	largest := (1+promise.MaxDebt)*l.Capacity() + t.slackBound(c) + int64(t.workload.clients)
	if back := t.backAtLeast(l, span{c.from, c.from + wait - t.transitTime(c.to)}); !l.Calendar && back > float64(largest) {
		t.violate(Early, c, "a debt of more than %d bursts", promise.MaxDebt)
	}
}

// checkTurn checks that a request has waited no longer than the key lacked its tokens, and that the
// requests leave a leaky bucket one by one.
func (t *trial) checkTurn(c *call) {
	l := t.limit()
	isInMove := slices.ContainsFunc(t.exposures, func(x *exposure) bool { return x.overlaps(span{c.from - l.Per, c.to}) })
	if isInMove || len(t.rule.Limits()) > 1 {
		return
	}
	room := l.Capacity() - t.rule.Slack()
	if l.Algorithm == bucket.LeakyBucket {
		room = 1
	}
	hasWaited, hasTurns := c.decided.from > c.from, l.Algorithm != bucket.SlidingLog
	isAhead := func(ch *charge) bool { return ch.from <= c.from+t.setup.timeout() }
	if hasWaited && hasTurns && t.mostOf(l, c, c.span, c.decided.from, isAhead)+c.cost <= room {
		t.violate(Early, c, "its turn was earlier")
	}
	// Only Wait waits for its turn. The times of the calls are inexact by less than one turn.
	isInSameQueue := func(ch *charge) bool {
		return ch.hasHadTurn() && !slices.ContainsFunc(t.exposures, func(x *exposure) bool {
			return x.hidesCounts() && x.overlaps(span{ch.from, c.to})
		})
	}
	if l.Algorithm == bucket.LeakyBucket && t.leastOf(l, c, isInSameQueue) > 1 {
		t.violate(Over, c, "it leaves the queue too soon after other requests")
	}
}

// checkFailsClosed checks that the policy Deny admits nothing. A worker has no buckets, so its
// answers that take no time are those of the policy.
func (t *trial) checkFailsClosed(c *call) {
	isByPolicy := c.requester.role == worker && c.length() == 0
	if c.Allowed && isByPolicy && t.rule.FailurePolicy() == bucket.Deny {
		t.violate(Over, c, "the failure policy is deny")
	}
}

// checkExcess adds up the tokens beyond the limit that each fault has let pass.
func (t *trial) checkExcess() {
	if t.rule.FailurePolicy() == bucket.Allow || !t.isCountable() {
		return
	}
	excess := map[*exposure]int64{}
	for _, c := range t.admittedOver() {
		for _, x := range t.touching(c, c.span) {
			isByFault := c.Degraded || x.hidesCounts() // checkExact has judged the others
			if !isByFault || c.isAtLeaver() {
				continue
			}
			excess[x] += c.tokens
			if bound := t.excessBound(x, c); excess[x] > bound {
				t.violate(Over, c, "%d tokens beyond the limit instead of at most %d", excess[x], bound)
			}
		}
	}
}

// excessBound returns the table's bound for a fault, up to a call.
func (t *trial) excessBound(x *exposure, c *call) (bound int64) {
	sofar := span{x.from, c.to}
	replicas := t.where(func(p *process) bool { return p.life.overlaps(sofar) })
	starts := len(filter(replicas, func(p *process) bool { return p.life.from >= x.from }))
	for _, l := range t.rule.Limits() {
		facts := promise.Facts{Limit: l, Lasted: sofar.length(), Replicas: len(replicas)}
		newShares := int64(starts) * max(1, l.Capacity()/int64(max(1, len(replicas)-starts)))
		over := promise.SilentOwner.Over(facts) + newShares
		if x.hidesCounts() {
			over += promise.Split.Over(facts) + t.rule.Slack()
		}
		bound = max(bound, over)
	}
	return bound
}

// checkSlack checks an admission by slack against all tokens that the owner and the allowances have
// admitted.
func (t *trial) checkSlack(c *call) {
	if t.mayStartFromZero(c) {
		return
	}
	isAdmitted := func(ch *charge) bool { return ch.to <= c.from && ch.certain.to >= c.to }
	for _, l := range t.rule.Limits() {
		if least, bound := t.leastOf(l, c, isAdmitted), t.slackBound(c); least+c.cost > l.Capacity()+bound {
			t.violate(Over, c, "at least %d of %v are used, and the slack allows %d more", least, l, bound)
		}
	}
}

// slackBound returns the table's bound at the time of a call. For the other side, a split ends
// replicas, and starts them again.
func (t *trial) slackBound(c *call) int64 {
	sofar := span{t.loadBegan, c.to}
	facts := promise.Facts{Slack: t.rule.Slack()}
	for _, p := range t.servers(sofar) {
		starts, ends := sofar.contains(p.life.from), sofar.contains(p.staysUntil())
		facts.Starts += count(starts) + count(ends)
		facts.Replicas += count(!starts && !ends) // the fewest that there may have been
	}
	bound := promise.Slack.Over(facts)
	for _, o := range t.outages {
		if o.splits() && o.from <= c.to {
			bound += t.rule.Slack()
		}
	}
	return bound
}
