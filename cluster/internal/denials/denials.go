// Package denials remembers what the owners of keys have denied. So an asker can deny the same request again
// without a message, and it knows a used-up key while the owner is silent.
//
//	if !cache.Repeat(&request, asked, &verdict) {
//		verdict = askOwner(&request)
//		cache.Hear(&request, &verdict, asked, answered, epoch)
//	}
//
//	isDenied := cache.Recall(&request, now, &verdict) // if the owner hasn't answered
package denials

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
)

const (
	// maxAge bounds the time for which a key stays denied here after a refund or a reset
	// by another replica.
	maxAge = 500 * time.Millisecond
	// The digest of a key determines its set. A full set drops the denial that it has heard first.
	sets, setSize = 512, 8
)

// Cache holds the last denial of each key, for at most 4096 keys. The zero Cache is empty and ready for use. All
// methods are safe for concurrent use. All times must be greater than 0.
type Cache struct{ sets [sets]set }

type set struct {
	mu      sync.Mutex
	denials []entry
	changed clock.Instant // of the last change. The denials of earlier requests may be too short, and aren't repeated
	refunds refunds
}

// entry has what is known about one key.
type entry struct {
	digest store.Digest
	denial // the last one
	// earlier tells more than the last one about some requests, as a used-up quota does beside a short block. Or it
	// is zero.
	earlier denial
}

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

// lock returns the locked set of a key, and the place of the key's denial or -1.
func (c *Cache) lock(key store.Digest) (_ *set, place int) {
	s := &c.sets[key.Lo%sets]
	s.mu.Lock()
	return s, s.place(key)
}

// place returns the place of a key's denial, or -1. s.mu is held.
func (s *set) place(key store.Digest) int {
	for i := range s.denials {
		if s.denials[i].digest == key {
			return i
		}
	}
	return -1
}

// find returns the denial of a key.
func (c *Cache) find(key store.Digest) (d entry, ok bool) {
	s, i := c.lock(key)
	defer s.mu.Unlock()
	if i < 0 {
		return d, false
	}
	return s.denials[i], true
}

// Repeat returns true if the owner has denied an equal request a moment ago, and would still deny it at the time
// now. Then v is the verdict. For any other cost the owner would compute another RetryAfter.
func (c *Cache) Repeat(r *store.Request, now clock.Instant, v *store.Verdict) bool {
	d, ok := c.find(r.Digest)
	if !ok || !d.isRepeatable {
		return false
	}
	isEqual := isPlain(r) && d.tokens == r.Tokens && d.rule.Encoded == r.Rule.Encoded
	if !isEqual || now.Sub(d.asked) >= min(d.verdict.RetryAfter, maxAge) {
		return false
	}
	*v = d.verdictAt(now)
	return true
}

// Recall returns true if the owner's last denial of the key, however old, shows that a Take or a Peek must still be
// denied. Then v is the verdict. It is out of date if the key has been reset or refunded elsewhere.
func (c *Cache) Recall(r *store.Request, now clock.Instant, v *store.Verdict) bool {
	e, _ := c.find(r.Digest)
	return e.denial.denies(r, now, v) || e.earlier.denies(r, now, v)
}

// Has reports whether the last that the owner has said about a key was a denial.
func (c *Cache) Has(key store.Digest) bool {
	_, ok := c.find(key)
	return ok
}

// denies is Recall for one denial, which may be zero.
func (d denial) denies(r *store.Request, now clock.Instant, v *store.Verdict) bool {
	if d.rule == nil {
		return false
	}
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
	case tokens <= d.verdict.Remaining:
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

// Hear notes the owner's verdict about a Take or a Peek, and ignores any other. The request was sent at the time
// asked, and the answer came at the time answered. epoch is that of clock.Timeline.
func (c *Cache) Hear(r *store.Request, v *store.Verdict, asked, answered clock.Instant, epoch int64) {
	isDecision := r.Op == store.Take || r.Op == store.Peek
	if !isDecision || v.Degraded {
		return
	}
	s, i := c.lock(r.Digest)
	defer s.mu.Unlock()
	if v.Allowed {
		if i >= 0 {
			s.end(i, func(d *denial) bool { return d.isEndedBy(r, v, asked) })
		}
		return
	}
	if s.refunds.mayFollow(r.Digest, asked) {
		return
	}
	if isTooCostly := v.RetryAfter == math.MaxInt64; isTooCostly && i >= 0 {
		return // the earlier denial tells more about the key
	}
	s.add(r.Digest, denial{r.Rule, needed(r), *v, asked, answered, epoch, isRepeatable(r, v) && asked > s.changed})
}

// add notes the last denial of a key. s.mu is held.
func (s *set) add(key store.Digest, last denial) {
	next, i := entry{digest: key, denial: last}, s.place(key)
	if i < 0 {
		i = s.freePlace()
		s.denials[i] = next
		return
	}
	for _, d := range []denial{s.denials[i].denial, s.denials[i].earlier} {
		if d.outlasts(&next.denial) && d.outlasts(&next.earlier) {
			next.earlier = d
		}
	}
	s.denials[i] = next
}

// outlasts reports whether d denies its own request for longer than another denial does. Either may be zero.
func (d *denial) outlasts(other *denial) bool {
	if d.rule == nil || other.rule == nil {
		return d.rule != nil
	}
	own := store.Request{Rule: d.rule, Tokens: d.tokens}
	return rest(d.verdict.RetryAfter, other.asked.Sub(d.asked)) > other.waitFor(&own)
}

// end removes the denials of an entry that have ended. s.mu is held.
func (s *set) end(i int, hasEnded func(*denial) bool) {
	e := &s.denials[i]
	if hasEnded(&e.earlier) {
		e.earlier = denial{}
	}
	if hasEnded(&e.denial) {
		e.denial, e.earlier = e.earlier, denial{}
		e.isRepeatable = false
	}
	if e.rule == nil {
		s.denials = slices.Delete(s.denials, i, i+1)
	}
}

// isEndedBy reports whether an admission shows that the tokens have come back, or that a block is over. An
// admission that was asked for earlier shows nothing: it may have taken the last token.
func (d *denial) isEndedBy(r *store.Request, v *store.Verdict, asked clock.Instant) bool {
	hasTokens := v.Delay == 0 && d.tokens <= v.Remaining+r.Tokens
	return asked >= d.answered && (hasTokens || d.verdict.Reason != store.ByLimit)
}

// freePlace returns the place for another denial. s.mu is held.
func (s *set) freePlace() int {
	if len(s.denials) < setSize {
		s.denials = append(s.denials, entry{})
		return len(s.denials) - 1
	}
	oldest := slices.MinFunc(s.denials, func(a, b entry) int { return cmp.Compare(a.answered, b.answered) })
	return slices.Index(s.denials, oldest)
}

// isRepeatable reports whether a denial may be given again without the owner.
func isRepeatable(r *store.Request, v *store.Verdict) bool {
	// The owner counts the denials of a limit for the penalties of the rule, and must
	// hear of each. Denials by a penalty itself are not counted.
	isCounted := r.Rule.Penalties > 0 && int(v.Limit) < len(r.Rule.Parts)-r.Rule.Penalties
	// Other requests can take remaining tokens at any time, and then the figures would be out of date.
	return isPlain(r) && !isCounted && v.Remaining == 0
}

// isPlain reports whether a request is denied as soon as one limit lacks its tokens.
func isPlain(r *store.Request) bool {
	return (r.Op == store.Take || r.Op == store.Peek) && !r.AtMost && r.MaxWait == 0
}

// needed returns the tokens without which a request is denied.
func needed(r *store.Request) int64 {
	if r.AtMost {
		return min(r.Tokens, 1)
	}
	return r.Tokens
}

// rest returns what is left of a duration after some time. The longest duration means never.
func rest(d, passed time.Duration) time.Duration {
	if d == math.MaxInt64 {
		return d
	}
	return max(0, d-max(0, passed))
}
