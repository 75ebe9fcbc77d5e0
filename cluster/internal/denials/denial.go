package denials

import (
	"math"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
)

// denial is one answer of an owner. Its methods say what follows from it for other requests.
type denial struct {
	rule    *limit.Rule
	tokens  int64 // that the key lacks
	verdict store.Verdict
	// The owner decided at an unknown time between these two. So the denial ends at asked + RetryAfter, and no
	// request is denied too long. Clients are told to wait until answered + RetryAfter, and are then admitted.
	asked, answered clock.Instant
	epoch           int64 // the wall clock at time 0, for the ends of calendar windows
	isRepeatable    bool
}

// denies is Recall for one denial.
func (d denial) denies(r *store.Request, now clock.Instant, v *store.Verdict) bool {
	d.verdict.RetryAfter = d.waitFor(r)
	if now.Sub(d.asked) >= d.verdict.RetryAfter {
		return false
	}
	*v = d.verdictAt(now)
	v.Remaining = 0 // others may have taken the rest
	return true
}

// waitFor returns the least RetryAfter that the owner would have given to another request.
func (d *denial) waitFor(r *store.Request) time.Duration {
	tokens, wait := needed(r), d.verdict.RetryAfter
	switch {
	case d.verdict.Reason == store.ByBlock:
		return wait
	case d.rule.Encoded != r.Rule.Encoded, d.verdict.Reason == store.BySharedBucket:
		return 0
	case tokens >= d.tokens, d.verdict.Reason == store.ByPenalty:
		return wait
	case tokens <= d.usable(d.verdict.Remaining):
		return 0
	}
	asked := limit.Time{Now: int64(d.asked), Wall: d.epoch + int64(d.asked)}
	return time.Duration(r.Rule.Parts[d.verdict.Limit].LeastWait(d.tokens-tokens, int64(wait), asked))
}

func (d *denial) verdictAt(now clock.Instant) store.Verdict {
	v := d.verdict
	v.RetryAfter = rest(v.RetryAfter, now.Sub(d.answered))
	v.ResetAfter = rest(v.ResetAfter, now.Sub(d.answered))
	return v
}

// usable returns how many of the remaining tokens of the denying limit a request may take at its priority.
func (d *denial) usable(remaining int64) int64 {
	return max(0, remaining-d.rule.Parts[d.verdict.Limit].Kept)
}

// left returns the time until the denial expires.
func (d *denial) left(now clock.Instant) time.Duration {
	return rest(d.verdict.RetryAfter, now.Sub(d.asked))
}

// isTooCostly reports whether the request can never pass, which tells nothing about the key.
func (d *denial) isTooCostly() bool { return d.verdict.RetryAfter == math.MaxInt64 }

// leastCost returns the lowest cost that is denied for the whole RetryAfter.
func (d *denial) leastCost() int64 {
	if d.verdict.Reason == store.ByBlock || d.verdict.Reason == store.ByPenalty {
		return 0
	}
	return d.tokens
}

// hasCause reports whether a verdict under a rule denies by the same block, penalty or limit as d.
func (d *denial) hasCause(rule *limit.Rule, v *store.Verdict) bool {
	isSameLimit := d.rule.Encoded == rule.Encoded && d.verdict.Limit == v.Limit
	return d.verdict.Reason == v.Reason && (isSameLimit || v.Reason == store.ByBlock)
}

// covers reports whether d denies the request of another denial for at least as long. They must have one cause, or the
// end of d would erase both.
func (d *denial) covers(other denial) bool {
	lastsAsLong := d.left(other.asked) >= other.left(d.asked)
	return d.hasCause(other.rule, &other.verdict) && d.leastCost() <= other.leastCost() && lastsAsLong
}

// isEndedBy reports whether the verdict about a Take or a Peek shows that the denial is over.
func (d *denial) isEndedBy(r *store.Request, v *store.Verdict, asked, answered clock.Instant) bool {
	switch {
	case asked < d.answered: // the owner may have decided that request first, and it took the last token
		return false
	case d.verdict.Reason == store.ByBlock: // which goes before all other reasons
		return v.Reason != store.ByBlock
	case !v.Allowed:
		return d.hasCause(r.Rule, v) && d.isRefutedBy(d.usable(v.Remaining), answered)
	case d.verdict.Reason != store.ByLimit, d.left(asked) == 0, d.isTooCostly():
		return true
	case v.Delay > 0: // a turn in a queue needs no tokens
		return false
	}
	admitted := max(v.Charged, needed(r)) // a Peek charges nothing
	usable := d.usable(v.Remaining + admitted)
	if d.rule.Encoded == r.Rule.Encoded { // Remaining may be that of another limit
		usable = max(usable, admitted)
	}
	return d.tokens <= usable || d.isRefutedBy(usable, answered)
}

// isRefutedBy reports whether the limit can have so many usable tokens only after a refund or a reset.
func (d *denial) isRefutedBy(usable int64, now clock.Instant) bool {
	return usable > 0 && d.waitFor(&store.Request{Rule: d.rule, Tokens: usable}) > now.Sub(d.asked)
}

// rest returns what is left of a duration after some time. The longest duration means never.
func rest(d, passed time.Duration) time.Duration {
	if d == math.MaxInt64 {
		return d
	}
	return max(0, d-max(0, passed))
}
