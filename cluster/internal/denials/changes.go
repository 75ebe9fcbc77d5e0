package denials

import (
	"slices"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
)

// HearChange notes the verdict about a Settle, a Block or a Reset. The arguments are those of Hear.
func (c *Cache) HearChange(r *store.Request, v *store.Verdict, asked, answered clock.Instant, epoch int64) {
	s, i := c.lock(r.Digest)
	defer s.mu.Unlock()
	if i >= 0 {
		s.entries[i].last.isRepeatable = false // its figures are out of date
	}
	var replaced []denial // by what the verdict implies
	if i >= 0 && r.GivesBack() {
		replaced = slices.Collect(s.entries[i].all)
		s.end(i, func(d denial) bool { return mayEnd(r.Op, d.verdict.Reason) })
	}
	mayBeStale := s.refunds.mayFollow(r.Digest, asked)
	s.changed = answered
	if r.GivesBack() {
		s.refunds.add(r.Digest, answered)
	}
	tokens := highestCost(replaced, r.Rule)
	kept := r.Rule.Parts[v.Limit].Kept
	if mayBeStale && v.Remaining <= kept {
		tokens = 1 // only one cost is confirmed below, and this one covers all requests
	}
	for _, verdict := range impliedDenials(r, v, tokens, limit.Time{Now: int64(asked), Wall: epoch + int64(asked)}) {
		d := denial{rule: r.Rule, tokens: tokens, verdict: verdict, asked: asked, answered: answered, epoch: epoch}
		if mayBeStale {
			// The answers to two changes can arrive in any order, so this one may show a debt that the other has
			// ended. One of them is the owner's last word, so what both show is true.
			d.verdict.RetryAfter = min(verdict.RetryAfter, confirmedWait(replaced, &d))
			d.verdict.Remaining = kept + tokens - 1 // cheaper requests may pass
		}
		if d.verdict.RetryAfter > 0 {
			s.add(r.Digest, d)
		}
	}
}

// mayEnd reports whether a change that gives something back can end a denial.
func mayEnd(op store.Op, reason store.Reason) bool {
	switch op {
	case store.Block:
		return reason == store.ByBlock
	case store.Settle: // its verdict shows whether a block goes on
		return reason != store.ByPenalty
	}
	return true
}

// highestCost returns the most tokens that the limits of a rule have denied and would allow later, and at least 1.
func highestCost(denials []denial, rule *limit.Rule) int64 {
	tokens := int64(1)
	for _, d := range denials {
		isByLimit := d.rule.Encoded == rule.Encoded && d.verdict.Reason == store.ByLimit
		if isByLimit && !d.isTooCostly() {
			tokens = max(tokens, d.tokens)
		}
	}
	return tokens
}

// confirmedWait returns the RetryAfter that other denials give in place of d, for the same reason.
func confirmedWait(denials []denial, d *denial) (wait time.Duration) {
	r := store.Request{Rule: d.rule, Tokens: d.tokens}
	for _, own := range denials {
		if own.verdict.Reason == d.verdict.Reason {
			wait = max(wait, rest(own.waitFor(&r), d.asked.Sub(own.asked)))
		}
	}
	return wait
}

// impliedDenials returns what the verdict about a change says about a request for so many tokens: that the
// key lacks them, is blocked, both or neither. Each RetryAfter is a lower bound.
func impliedDenials(r *store.Request, v *store.Verdict, tokens int64, asked limit.Time) (implied []store.Verdict) {
	if !v.Allowed || v.Degraded {
		return nil
	}
	if part := &r.Rule.Parts[v.Limit]; v.Remaining-part.Kept < tokens {
		// A request for all that it may take would have to wait for ResetAfter.
		wait := part.LeastWait(max(0, part.Spec.Burst-part.Kept-tokens), int64(v.ResetAfter), asked)
		implied = append(implied, store.Verdict{
			Reason: store.ByLimit, Limit: v.Limit, Remaining: v.Remaining, RetryAfter: time.Duration(wait), ResetAfter: v.ResetAfter,
		})
	}
	if blocked := max(r.BlockFor, v.Delay); blocked > 0 { // the Delay of a Settle is the rest of a block
		implied = append(implied, store.Verdict{Reason: store.ByBlock, RetryAfter: blocked, ResetAfter: blocked})
	}
	return implied
}
