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
	"slices"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
)

const (
	// maxAge bounds the time for which a key stays denied here after a refund or a reset
	// by another replica.
	maxAge = 500 * time.Millisecond
	// The digest of a key determines its set. A full set drops the key whose last denial is the oldest.
	sets, setSize = 512, 8
)

// Cache holds the last denials of each key, for at most 4096 keys. The zero Cache is empty and ready for use. All
// methods are safe for concurrent use. All times must be greater than 0.
type Cache struct{ sets [sets]set }

type set struct {
	mu      sync.Mutex
	entries []entry
	changed clock.Instant // of the last change. The denials of earlier requests may be too short, and aren't repeated
	refunds refunds
}

// lock returns the locked set of a key, and the place of the key's entry or -1.
func (c *Cache) lock(key store.Digest) (_ *set, place int) {
	s := &c.sets[key.Lo%sets]
	s.mu.Lock()
	return s, s.place(key)
}

// place returns the place of a key's entry, or -1. s.mu is held.
func (s *set) place(key store.Digest) int {
	for i := range s.entries {
		if s.entries[i].digest == key {
			return i
		}
	}
	return -1
}

// last returns the last denial of a key, or zero.
func (c *Cache) last(key store.Digest) denial {
	s, i := c.lock(key)
	defer s.mu.Unlock()
	if i < 0 {
		return denial{}
	}
	return s.entries[i].last
}

// Repeat returns true if the owner has denied an equal request a moment ago, and would still deny it at the time
// now. Then v is the verdict. For any other cost the owner would compute another RetryAfter.
func (c *Cache) Repeat(r *store.Request, now clock.Instant, v *store.Verdict) bool {
	d := c.last(r.Digest)
	if !d.isRepeatable {
		return false
	}
	isEqual := isPlain(r) && d.tokens == r.Tokens && d.rule.Encoded == r.Rule.Encoded
	if !isEqual || now.Sub(d.asked) >= min(d.verdict.RetryAfter, maxAge) {
		return false
	}
	*v = d.verdictAt(now)
	return true
}

// Recall returns true if a denial of the key by its owner, however old, shows that a Take or a Peek must still be
// denied. Then v is the verdict. It is out of date if the key has been reset or refunded elsewhere.
func (c *Cache) Recall(r *store.Request, now clock.Instant, v *store.Verdict) bool {
	s, i := c.lock(r.Digest)
	defer s.mu.Unlock()
	if i < 0 {
		return false
	}
	for d := range s.entries[i].all {
		if d.denies(r, now, v) {
			return true
		}
	}
	return false
}

// Has reports whether the owner has denied a key, and no later answer has ended that.
func (c *Cache) Has(key store.Digest) bool {
	s, i := c.lock(key)
	defer s.mu.Unlock()
	return i >= 0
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
	if i >= 0 {
		s.end(i, func(d denial) bool { return d.isEndedBy(r, v, asked, answered) })
	}
	if v.Allowed {
		return
	}
	if s.refunds.mayFollow(r.Digest, asked) {
		return
	}
	d := denial{r.Rule, needed(r), *v, asked, answered, epoch, isRepeatable(r, v) && asked > s.changed}
	if d.isTooCostly() && s.place(r.Digest) >= 0 {
		return // the earlier denial tells more about the key
	}
	s.add(r.Digest, d)
}

// add notes the last denial of a key. s.mu is held.
func (s *set) add(key store.Digest, last denial) {
	i := s.place(key)
	if i < 0 {
		i = s.freePlace()
		s.entries[i] = entry{digest: key}
	}
	s.entries[i].add(last)
}

// end removes the denials of an entry that have ended. s.mu is held.
func (s *set) end(i int, hasEnded func(denial) bool) {
	s.entries[i].remove(hasEnded)
	if s.entries[i].isEmpty() {
		s.entries = slices.Delete(s.entries, i, i+1)
	}
}

// freePlace returns the place for another entry. s.mu is held.
func (s *set) freePlace() int {
	if len(s.entries) < setSize {
		s.entries = append(s.entries, entry{})
		return len(s.entries) - 1
	}
	oldest := slices.MinFunc(s.entries, func(a, b entry) int { return cmp.Compare(a.heard, b.heard) })
	return s.place(oldest.digest)
}

// isRepeatable reports whether a denial may be given again without the owner.
func isRepeatable(r *store.Request, v *store.Verdict) bool {
	// The owner counts the denials of a limit for the penalties of the rule, and must hear of each, until a penalty
	// has begun. A Peek also shows a penalty that only the next Take would begin.
	hasBegun := r.Op == store.Take && int(v.Limit) >= len(r.Rule.Parts)-r.Rule.Penalties
	isCounted := r.Rule.Penalties > 0 && !hasBegun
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
