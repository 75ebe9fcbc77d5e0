package denials

import (
	"context"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
)

// When a denial expires during a flood, hundreds of requests would ask the owner before the next
// denial arrives. On a starved replica all would, because a short denial has expired by the time
// it is read. So only a few requests ask, as a Probe. The others wait for it and repeat its denial,
// which is exact for every request that had arrived before that denial expired.

const (
	// minProbeSize requests of a key can always ask at once, so an ordinary client never waits.
	minProbeSize = 4
	// maxWaits is the number of probes that a request waits for. The denial of the first can be too
	// old for it, but the second has begun after it arrived.
	maxWaits = 2
)

// A Probe is the requests of a denied key that are asking its owner. The lock of the key's set
// guards the fields.
type Probe struct {
	key       store.Digest
	size      int
	wasDenied bool          // a denial of the key has arrived during the probe
	done      chan struct{} // nil until a request waits. From then on nobody joins, so the probe ends
}

// Join lets a request ask the owner, or waits while enough equal requests do. It also returns if
// ctx ends. Afterwards the caller tries Lookup with the time arrived, asks the owner if that fails,
// and then calls Leave with the result, which may be nil.
func (c *Cache) Join(ctx context.Context, r *store.Request, arrived clock.Instant, now func() clock.Instant) *Probe {
	for range maxWaits {
		p, done := c.tryJoin(r, arrived, now())
		if done == nil {
			return p
		}
		select {
		case <-done:
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}

// tryJoin returns the probe that the request has joined, or the end of a full one, or neither.
func (c *Cache) tryJoin(r *store.Request, arrived, now clock.Instant) (*Probe, <-chan struct{}) {
	s, e := c.lock(r.Digest)
	defer s.mu.Unlock()
	if e == nil || !e.needsProbe(r, arrived) {
		return nil, nil
	}
	if e.probe == nil {
		e.probe = &Probe{key: r.Digest}
	}
	p := e.probe
	if p.done != nil {
		return nil, p.done
	}
	// The margin covers the tokens that come back while the requests are on their way.
	if float64(p.size) >= minProbeSize+2*e.refilled(now) {
		p.done = make(chan struct{})
		return nil, p.done
	}
	p.size++
	return p, nil
}

// needsProbe reports whether a request has no denial yet, but could share that of an equal one.
func (e *entry) needsProbe(r *store.Request, arrived clock.Instant) bool {
	wantsTurn := r.MaxWait > 0 // turns are given in the order of arrival
	return e.expectsDenials && e.isAbout(r) && !wantsTurn && !e.repeats(r, arrived)
}

// refilled estimates for how many requests the key has got tokens since the denial. All of them
// may ask at once, so a probe doesn't slow down a key with a high limit.
func (d *denial) refilled(now clock.Instant) float64 {
	v, age := &d.verdict, now.Sub(d.asked)
	if age < v.RetryAfter {
		return 0
	}
	lacking := d.rule.Parts[v.Limit].Spec.Burst - v.Remaining
	tokens := float64(lacking) * float64(age) / float64(max(v.ResetAfter, v.RetryAfter, 1))
	return tokens / float64(max(d.tokens, 1))
}

// Leave ends a request's part in the probe that Join has returned.
func (c *Cache) Leave(p *Probe) {
	if p == nil {
		return
	}
	s, e := c.lock(p.key)
	defer s.mu.Unlock()
	p.size--
	if p.size > 0 {
		return
	}
	hasWaiters := p.done != nil
	if hasWaiters {
		close(p.done)
	}
	if e == nil || e.probe != p { // the key was evicted
		return
	}
	e.probe = nil
	if hasWaiters && !p.wasDenied {
		e.expectsDenials = false // the key was reset, or its owner is silent: more waiting is in vain
	}
}

// LastDenied returns the time of the last denial of a key, even if that has ended, or 0.
func (c *Cache) LastDenied(key store.Digest) clock.Instant { return c.last(key).answered }
