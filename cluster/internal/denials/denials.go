// Package denials remembers the owner's last denial of a key. So an asker can deny the same request
// again without a message, and it knows a used-up key while the owner is silent.
//
//	defer cache.Leave(cache.Join(ctx, &request, asked, clock)) // waits during a flood
//	if !cache.Lookup(&request, asked, &verdict) {
//		verdict = askOwner(&request)
//		cache.Observe(&request, &verdict, asked, answered, epoch)
//	}
//
//	isDenied := cache.LookupStale(&request, now, &verdict) // if the owner hasn't answered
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
	// The digest of a key determines its set. A full set drops the key whose last denial is the
	// oldest.
	sets, setSize = 512, 8
)

// Cache holds the last denial of each key, for at most 4096 keys. It may forget a denial at any
// time. The zero Cache is empty and ready for use. All methods are safe for concurrent use. All
// times must be greater than 0.
type Cache struct{ sets [sets]set }

type set struct {
	mu      sync.Mutex
	entries []*entry
	changed clock.Instant // the time of the last ObserveChange
}

type entry struct {
	key store.Digest
	denial
	expectsDenials bool   // equal requests can share a denial, and none has waited for one in vain
	probe          *Probe // or nil
}

// lock returns the locked set of a key, and the key's entry or nil.
func (c *Cache) lock(key store.Digest) (*set, *entry) {
	s := &c.sets[key.Lo%sets]
	s.mu.Lock()
	for _, e := range s.entries {
		if e.key == key {
			return s, e
		}
	}
	return s, nil
}

// add returns an empty entry for another key. s.mu is held.
func (s *set) add(key store.Digest) *entry {
	if len(s.entries) < setSize {
		e := &entry{key: key}
		s.entries = append(s.entries, e)
		return e
	}
	oldest := slices.MinFunc(s.entries, func(a, b *entry) int { return cmp.Compare(a.answered, b.answered) })
	*oldest = entry{key: key}
	return oldest
}

// last returns the last denial of a key, or one that has ended.
func (c *Cache) last(key store.Digest) denial {
	s, e := c.lock(key)
	defer s.mu.Unlock()
	if e == nil {
		return denial{validity: invalid}
	}
	return e.denial
}

// Has reports whether the owner has denied a key, and no later answer has ended that.
func (c *Cache) Has(key store.Digest) bool { return c.last(key).validity != invalid }

// Lookup returns true if the owner has denied an equal request a moment ago, and would still deny
// it at the time now. Then v is the verdict.
func (c *Cache) Lookup(r *store.Request, now clock.Instant, v *store.Verdict) bool {
	d := c.last(r.Digest)
	if !d.repeats(r, now) {
		return false
	}
	*v = d.verdictAt(now)
	return true
}

// LookupStale returns true if the last denial of the key, however old, shows that a Take or a Peek must
// still be denied. Then v is the verdict. It is out of date after a reset or a refund elsewhere.
func (c *Cache) LookupStale(r *store.Request, now clock.Instant, v *store.Verdict) bool {
	d := c.last(r.Digest)
	if d.validity == invalid {
		return false
	}
	d.verdict.RetryAfter = d.waitFor(r)
	if rest(d.verdict.RetryAfter, now.Sub(d.asked)) == 0 {
		return false
	}
	*v = d.verdictAt(now)
	v.Remaining = 0 // others may have taken the rest
	return true
}

// Observe notes the owner's verdict about a Take or a Peek, and ignores any other. The request was
// sent at the time asked, and the answer came at the time answered. epoch is that of
// clock.Timeline.
func (c *Cache) Observe(r *store.Request, v *store.Verdict, asked, answered clock.Instant, epoch int64) {
	if !isDecision(r) || v.Degraded {
		return
	}
	s, e := c.lock(r.Digest)
	defer s.mu.Unlock()
	if v.Allowed {
		if e != nil && e.isInvalidatedBy(r, v, asked) {
			e.validity = invalid
		}
		return
	}
	if asked <= s.changed {
		return // A asks B and then resets the key, but reads B's two answers in the other order
	}
	if e == nil {
		e = s.add(r.Digest)
	}
	e.denial = denial{r.Rule, needed(r), *v, asked, answered, epoch, stale}
	e.expectsDenials = isRepeatable(r, v)
	if e.expectsDenials {
		e.validity = fresh
	}
	if e.probe != nil {
		e.probe.wasDenied = true
	}
}

// ObserveChange notes that this replica's Settle, Block or Reset was answered at the time now.
func (c *Cache) ObserveChange(r *store.Request, now clock.Instant) {
	s, e := c.lock(r.Digest)
	defer s.mu.Unlock()
	s.changed = max(s.changed, now)
	switch {
	case e == nil:
	case r.GivesBack():
		e.validity = invalid
	case e.validity == fresh:
		e.validity = stale // its RetryAfter is too short now
	}
}

// isRepeatable reports whether a denial may be given again without the owner.
func isRepeatable(r *store.Request, v *store.Verdict) bool {
	// The owner counts the denials of a limit for the penalties of the rule, and must hear of each,
	// until a penalty has begun. A Peek also shows a penalty that only the next Take would begin.
	hasBegun := r.Op == store.Take && int(v.Limit) >= len(r.Rule.Parts)-r.Rule.Penalties
	isCounted := r.Rule.Penalties > 0 && !hasBegun
	// A request that can wait isn't told about the limits that would give it a turn.
	isLongestWait := v.RetryAfter > r.MaxWait
	return isLongestWait && !isCounted
}

func isDecision(r *store.Request) bool { return r.Op == store.Take || r.Op == store.Peek }

// needed returns the tokens without which a request is denied.
func needed(r *store.Request) int64 {
	if r.AtMost {
		return min(r.Tokens, 1)
	}
	return r.Tokens
}
