package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

// This file judges each call for a key. It is the specification:
//
//   - Every call returns in time, and is degraded or fails only while an outage touches it.
//   - A decision of the owner fits the charges that have reached it: checkExact.
//   - A degraded decision uses what is known, and stays within the table's bound: checkDegraded.
//   - Slack adds no more than its row allows: checkSlack.

// check judges all calls for the key.
func (t *trial) check() (rigor Rigor) {
	for _, c := range t.calls {
		t.checkCall(c)
	}
	if t.workload.check != nil {
		t.workload.check(t)
	}
	excess := map[span]int64{}
	for _, c := range t.calls {
		if c.cost == 0 {
			continue
		}
		hasOneAnswer := false
		switch {
		case t.workload.check != nil, !c.hasAnswer():
		case c.refused && c.Allowed: // TakeAll shows the state after the refund
		case c.Degraded:
			t.checkDegraded(c, excess)
		case c.BySlack && c.Allowed:
			t.checkSlack(c)
		default:
			hasOneAnswer = t.checkExact(c)
		}
		isInFault := func(o *outage) bool { return o.situation != promise.MembersChange && o.overlaps(c.span) }
		if slices.ContainsFunc(t.outages, isInFault) {
			isExact := c.isExact() && len(t.sidesFor(c)) > 0
			rigor.add(Rigor{All: 1, Exact: count(isExact), OneAnswer: count(isExact && hasOneAnswer)})
		}
	}
	return rigor
}

func (t *trial) violate(p Promise, c *call, format string, args ...any) {
	text := fmt.Sprintf("%s key %q under %q: %v", t.workload.name, t.name, t.limits, c)
	if format != "" {
		text += ": " + fmt.Sprintf(format, args...)
	}
	v := Violation{Promise: p, Workload: t.workload.name, Text: text + "; " + t.describe(c), calls: t.calls[:c.index+1]}
	t.violations = append(t.violations, v)
}

// checkCall checks the time of a call, and that only an outage keeps the owner from answering.
func (t *trial) checkCall(c *call) {
	if c.interrupted {
		return
	}
	if c.length() > c.patience {
		t.violate(Slow, c, "it may take %v", c.patience)
	}
	mayNeedOwner := c.cost == 0 && errors.Is(c.err, cluster.ErrNoOwner) // the failure policy can't refund or reset
	// Settle repeats that the charge was degraded.
	isDegraded := c.Degraded && (c.settles == nil || c.settles.isExact())
	switch {
	case c.hasHungUp():
	case c.err != nil && !mayNeedOwner:
		t.violate(Degraded, c, "an error instead of a decision")
	case c.err == nil && !isDegraded, t.mayDegrade(c):
	case slices.ContainsFunc(t.touching(c, span{c.from - t.settleTime(), c.from}), (*exposure).crashes):
		t.violate(Takeover, c, "")
	default:
		t.violate(Degraded, c, "")
	}
}

// checkExact compares a decision of the owner with the yardstick, under every limit and penalty. It reports
// whether the opposite decision would have been wrong.
func (t *trial) checkExact(c *call) (hasOneAnswer bool) {
	mustDeny, mustAllow := false, true
	for _, l := range t.rule.Limits() {
		least, most := t.least(l, c), t.most(l, c, t.remembered(c), c.from)
		mustDeny, mustAllow = mustDeny || least+c.cost > l.Capacity(), mustAllow && most+c.cost <= l.Capacity()
		if c.Allowed {
			t.checkAdmission(c, l, least, most)
		}
	}
	switch {
	case !c.Allowed:
		t.checkDenial(c)
	case c.method == waitMethod:
		t.checkTurn(c)
	}
	t.checkPenalties(c)
	return mustDeny || mustAllow
}

// checkAdmission checks an admission under one limit. Decision.Remaining shows the count of the owner, so a
// charge that is lost or counted twice shows at the next request.
func (t *trial) checkAdmission(c *call, l bucket.Limit, least, most int64) {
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

// remembered returns the time whose charges a decision may rest on.
func (t *trial) remembered(c *call) span {
	during := c.span
	if !c.Allowed {
		during.from -= promise.DenialTime + t.setup.timeout()
	}
	for _, x := range t.touching(c, c.span) {
		if c.Degraded { // a copy may be as old as the outage
			during.from = min(during.from, x.episode.from-t.copyTime())
		}
	}
	return during
}

// checkDenial checks a denial by the owner or the standby: the key must lack the tokens until its RetryAfter.
// This is also the check of promise.NoDebt and promise.FreeRefusals, which charges.go puts into the yardstick.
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
	if most := t.most(l, c, t.remembered(c), c.from+wait); most+c.cost <= l.Capacity() {
		t.violate(Early, c, "after %v, at most %d of %v are used", wait, most, l)
	}
	// Reports of slack and turns in a queue are debts too.
	largest := (1+promise.MaxDebt)*l.Capacity() + t.slackBound(c) + int64(t.workload.clients)
	if back := t.backAtLeast(l, span{c.from, c.from + wait - t.transitTime(c.to)}); !l.Calendar && back > float64(largest) {
		t.violate(Early, c, "a debt of more than %d bursts", promise.MaxDebt)
	}
}

// checkTurn checks that a request has waited no longer than the key lacked its tokens, and that the requests
// leave a leaky bucket one by one.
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
		// Each side of a split has its own queue, and a new one begins after a loss of all copies.
		wasSplit := slices.ContainsFunc(t.exposures, func(x *exposure) bool { return x.splits() && x.overlaps(span{ch.from, c.to}) })
		wasLost := slices.ContainsFunc(t.losses, func(l loss) bool { return span{ch.from, c.to}.contains(l.gone) })
		return ch.hasHadTurn() && !wasSplit && !wasLost
	}
	if l.Algorithm == bucket.LeakyBucket && t.leastOf(l, c, isInSameQueue) > 1 {
		t.violate(Over, c, "it leaves the queue too soon after other requests")
	}
}

// checkDegraded checks a decision of the standby or of the failure policy. excess has the tokens beyond the limit,
// for each episode.
func (t *trial) checkDegraded(c *call, excess map[span]int64) {
	touching := t.touching(c, c.span)
	switch {
	case len(touching) == 0, c.isAtLeaver(): // checkCall has judged it
	case c.Allowed:
		t.checkKnowledge(c, touching)
		t.checkFailsClosed(c, touching[0])
		t.checkExcess(c, touching[0].episode, excess)
	case c.Reason == bucket.ByPolicy:
		t.checkPolicyDenial(c)
	default:
		t.checkDenial(c)
	}
}

// isCopiedBefore reports whether the standby must have had a charge when the call was made.
func (c *call) isCopiedBefore(ch *charge) bool {
	return ch.copied <= c.from && ch.isEverywhere(c.span)
}

// checkFailsClosed checks that only a standby admits a request under the policy Deny. An answer that takes no time
// comes from the asker itself.
func (t *trial) checkFailsClosed(c *call, x *exposure) {
	asker := nameOf(c.asker.number)
	// An owner departs from the ring's plan only for a standby that is silent or full, and never chooses a silent one instead.
	keepsPlan := x.isAlone && x.hits(asker) && !x.splits() && !t.flooded.Load()
	hasNoCopy := c.asker.role == worker || keepsPlan && !slices.Contains(x.holders, asker)
	if t.rule.FailurePolicy() == bucket.Deny && c.length() == 0 && hasNoCopy {
		t.violate(Over, c, "the asker has no copy, and the failure policy is deny")
	}
}

// checkKnowledge checks promise.KnowledgeUsed.
func (t *trial) checkKnowledge(c *call, touching []*exposure) {
	isUsedUp := func(l bucket.Limit) bool {
		isKnown := func(ch *charge) bool { return c.isCopiedBefore(ch) && !ch.mayBeForgiven(l) }
		return t.leastOf(l, c, isKnown)+c.cost > l.Capacity()
	}
	mustDeny := slices.ContainsFunc(t.rule.Limits(), isUsedUp) || t.isPenalized(c, c.isCopiedBefore)
	if !mustDeny || t.mayStartFromZero(c) || t.isLostDuring(c.span) {
		return
	}
	x, asker := touching[0], nameOf(c.asker.number)
	// Unlike a replica that is cut off, a starved one hears that the owner has another standby, and drops its copy.
	mayHaveDropped := x.isDelay() && x.splits() && x.hits(asker) && c.to > x.from+promise.SplitTime
	switch {
	case x.isAlone && !x.hits(asker) && slices.ContainsFunc(x.holders, func(name string) bool { return !x.hits(name) }):
		t.violate(Over, c, "a replica with the buckets of the key answers")
	case x.isAlone && slices.Contains(x.holders, asker) && !mayHaveDropped:
		t.violate(Ignorant, c, "the asker has the buckets of the key")
	case t.flooded.Load(): // its denials displace the others
	case c.method == takeMethod:
		if denial := t.lastDenial(c); denial != nil {
			t.violate(Ignorant, c, "the owner has denied it before: %v", denial)
		}
	}
}

// checkExcess adds up the degraded admissions of an episode that a single replica would have denied.
func (t *trial) checkExcess(c *call, episode span, excess map[span]int64) {
	if t.rule.FailurePolicy() == bucket.Allow || c.tokens == 0 {
		return
	}
	counts := func(ch *charge) bool {
		isAdmitted := ch.Degraded && ch.passed() && !ch.isAtLeaver() && episode.contains(ch.from) && ch.to <= c.from && c.to < ch.reset
		return !t.isExcess[ch.call] && (isAdmitted || c.isCopiedBefore(ch))
	}
	for _, l := range t.rule.Limits() {
		if t.leastOf(l, c, counts)+c.cost <= l.Capacity() {
			continue
		}
		t.isExcess[c] = true
		excess[episode] += c.cost
		if bound := t.excessBound(c, episode); excess[episode] > bound {
			t.violate(Over, c, "%d degraded tokens beyond the limit instead of at most %d", excess[episode], bound)
		}
		return
	}
}

// excessBound returns the table's bound for the degraded admissions of an episode. Those of overlapping outages add up.
func (t *trial) excessBound(c *call, episode span) (bound int64) {
	sofar := span{episode.from, c.to}
	replicas := t.where(func(p *process) bool { return p.life.overlaps(sofar) })
	starts := len(filter(replicas, func(p *process) bool { return p.life.from >= episode.from }))
	for _, l := range t.rule.Limits() {
		shares := int64(starts) * max(1, l.Capacity()/int64(max(1, len(replicas)-starts)))
		for _, x := range t.exposures {
			if x.degrades() && x.overlaps(sofar) {
				shares += promise.SilentOwner.Over(promise.Facts{Limit: l, Lasted: c.to - x.from, Replicas: len(replicas)})
			}
		}
		bound = max(bound, shares)
	}
	return bound
}

// checkPolicyDenial checks that the failure policy denies only what the rule asks it to, or what the key lacks.
func (t *trial) checkPolicyDenial(c *call) {
	if t.rule.FailurePolicy() == bucket.Deny || len(t.rule.Penalties()) > 0 {
		return
	}
	var admitted []tokensAt // by this replica's share
	for _, ch := range t.charges {
		if ch.asker == c.asker && !ch.isExact() && ch.tokens > 0 && ch.from <= c.to {
			admitted = append(admitted, tokensAt{ch.tokens, ch.to})
		}
	}
	replicas := max(t.setup.MinReplicas, len(t.where(func(p *process) bool { return p.life.from <= c.to })))
	for _, l := range t.rule.Limits() {
		share := shareOf(l, int64(replicas))
		isShareUsedUp := t.rule.FailurePolicy() == bucket.LocalShare && used(share, admitted, c.from, t.backAtLeast)+c.cost > share.Capacity()
		if isShareUsedUp || t.most(l, c, t.remembered(c), c.from)+c.cost > l.Capacity() {
			return
		}
	}
	t.violate(Early, c, "neither the key nor a share of one in %d lacks the tokens", replicas)
}

// shareOf returns the local share of a limit: its part of the rate and of the burst, but at least one token.
func shareOf(l bucket.Limit, replicas int64) bucket.Limit {
	if isSteady(l) {
		l.Burst, l.Per = max(1, l.Capacity()/replicas), l.Per*time.Duration(replicas)
		return l
	}
	l.Count = max(1, l.Count/replicas)
	return l
}

// checkSlack checks an admission by slack against all tokens that the owner and the allowances have admitted.
func (t *trial) checkSlack(c *call) {
	if t.mayStartFromZero(c) || t.isLostDuring(c.span) {
		return
	}
	isAdmitted := func(ch *charge) bool {
		return !ch.Degraded && ch.to <= c.from && ch.certain.to >= c.to && ch.side == side{}
	}
	for _, l := range t.rule.Limits() {
		if least, bound := t.leastOf(l, c, isAdmitted), t.slackBound(c); least+c.cost > l.Capacity()+bound {
			t.violate(Over, c, "at least %d of %v are used, and the slack allows %d more", least, l, bound)
		}
	}
}

// slackBound returns the table's bound at the time of a call. For the other side, a split ends replicas, and starts
// them again.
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
