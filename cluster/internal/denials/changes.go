package denials

import (
	"math"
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
	var replaced entry // by what the verdict implies
	switch {
	case i < 0:
	case r.GivesBack():
		replaced = s.denials[i]
		s.denials = slices.Delete(s.denials, i, i+1)
	default:
		s.denials[i].isRepeatable = false // the key is still denied, but for longer
	}
	mayBeStale := s.refunds.mayFollow(r.Digest, asked)
	s.changed = answered
	if r.GivesBack() {
		s.refunds.add(r.Digest, answered)
	}
	tokens := replaced.highestCost(r.Rule)
	if mayBeStale && v.Remaining == 0 {
		tokens = 1 // only one cost is confirmed below, and this one covers all requests
	}
	for _, verdict := range impliedDenials(r, v, tokens, limit.Time{Now: int64(asked), Wall: epoch + int64(asked)}) {
		d := denial{rule: r.Rule, tokens: tokens, verdict: verdict, asked: asked, answered: answered, epoch: epoch}
		if mayBeStale {
			// The answers to two changes can arrive in any order, so this one may show a debt that the other has
			// ended. One of them is the owner's last word, so what both show is true.
			d.verdict.RetryAfter = min(verdict.RetryAfter, replaced.confirms(&d))
			d.verdict.Remaining = tokens - 1 // cheaper requests may pass
		}
		if d.verdict.RetryAfter > 0 {
			s.add(r.Digest, d)
		}
	}
}

// highestCost returns the most tokens that the limits of a rule have denied and would allow later, and at least 1.
// e may be zero.
func (e *entry) highestCost(rule *limit.Rule) int64 {
	tokens := int64(1)
	for _, d := range []denial{e.denial, e.earlier} {
		isByLimit := d.rule != nil && d.rule.Encoded == rule.Encoded && d.verdict.Reason == store.ByLimit
		if isByLimit && d.verdict.RetryAfter != math.MaxInt64 {
			tokens = max(tokens, d.tokens)
		}
	}
	return tokens
}

// confirms returns the RetryAfter that an entry gives in place of a denial, for the same reason. e may be zero.
func (e *entry) confirms(d *denial) (wait time.Duration) {
	r := store.Request{Rule: d.rule, Tokens: d.tokens}
	for _, own := range []denial{e.denial, e.earlier} {
		if own.rule != nil && own.verdict.Reason == d.verdict.Reason {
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
	if v.Remaining < tokens {
		// A request for the whole burst would have to wait for ResetAfter.
		part := &r.Rule.Parts[v.Limit]
		wait := part.LeastWait(max(0, part.Spec.Burst-tokens), int64(v.ResetAfter), asked)
		implied = append(implied, store.Verdict{
			Reason: store.ByLimit, Limit: v.Limit, Remaining: v.Remaining, RetryAfter: time.Duration(wait), ResetAfter: v.ResetAfter,
		})
	}
	if blocked := max(r.BlockFor, v.Delay); blocked > 0 { // the Delay of a Settle is the rest of a block
		implied = append(implied, store.Verdict{Reason: store.ByBlock, RetryAfter: blocked, ResetAfter: blocked})
	}
	return implied
}
