// Package leases lets an asker admit the requests of a very hot key without a message to the owner.
//
//	if !table.Decide(&request, asked, &verdict) { // may set request.Lease
//		verdict = askOwner(&request)
//		table.Add(&request, &verdict, asked)
//	}
//
// # The idea
//
// A lease is the refill of the next few milliseconds. The state of a token bucket is the time F at which the
// bucket is full. T is the term of a lease: 1 % of the time in which an empty bucket becomes full, 50 ms at
// most. If F < now + T, the owner sets F to now + T, like any charge. The asker continues with the former F,
// and admits requests as long as its F stays below the owner's F. The owner keeps no list of leases, and no
// token is given back. So transfers, copies and crashes need no special case.
//
// # Bounds
//
// Let b be the burst and r the rate. Each admitted token has its own interval of length 1/r on the axis of F.
// The token is admitted before the interval begins, and at most b/r before the interval ends. So any time t
// has at most b + r·t tokens, as without leases. A refund or a reset lowers F, and may free an interval that is
// still lent. docs/guarantees.md has the bound for this case.
//
// Unused tokens of a lease are lost. The owner lends only while 99 % of the burst remain, so the bucket never
// lacks more than 1 % of the burst for this reason. A lease denies nothing: further requests go to the owner.
package leases

import (
	"sync"
	"time"

	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
)

const (
	// A key is hot if the last window had hotRequests at this replica: 1,000 requests a second. Only a
	// completed window counts, because a short burst would waste its lease.
	window      = int64(50 * time.Millisecond)
	hotRequests = 50
	// size is the largest number of hot keys.
	size = 256
)

// Table has the leases of a replica. The zero Table is ready for use. All methods are safe for concurrent
// use. All times are nanoseconds of one monotonic clock.
type Table struct{ places [size]place }

// place has room for one key. The digest of a key determines the place. After a window without a hot key,
// the next request gives the place to its key. So frequent keys win.
type place struct {
	mu        sync.Mutex
	digest    store.Digest
	rule      string // limit.Rule.Encoded
	windowEnd int64
	requests  int // in this window
	isHot     bool
	asked     int64       // the time of the request that asks for the next lease, or 0
	state     limit.State // of the bucket, with the admitted tokens of the lease
	end       int64       // of the lease; state.FullAt never exceeds end
}

// Decide returns true if a lease admits the request at the time now. Then v is the verdict. Otherwise
// Decide leaves v unchanged, and sets r.Lease if the request should ask the owner for a lease.
func (t *Table) Decide(r *store.Request, now int64, v *store.Verdict) bool {
	return r.IsSimple() && r.Rule.Single.LeaseTerm > 0 && t.places[r.Digest.Lo%size].decide(r, now, v)
}

func (p *place) decide(r *store.Request, now int64, v *store.Verdict) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.count(r, now) {
		return false
	}
	algorithm := r.Rule.Single
	next, wait := algorithm.Take(p.state, r.Tokens, now)
	fits := wait == 0 && next.FullAt <= p.end
	// The next lease comes shortly before the end, so only one request needs a message. An answer after a whole
	// term has no tokens left, so another request may ask by then.
	if now-p.asked >= algorithm.LeaseTerm && (!fits || p.end-now < algorithm.LeaseTerm/8) {
		p.asked, r.Lease = now, true
		return false
	}
	if fits {
		p.state = next
		*v = store.Verdict{Allowed: true, Charged: r.Tokens, Remaining: algorithm.Remaining(next, now), ResetAfter: time.Duration(next.FullAt - now)}
	}
	return fits
}

// count counts a request, and reports whether its key is hot.
func (p *place) count(r *store.Request, now int64) bool {
	if now >= p.windowEnd {
		p.isHot = p.requests >= hotRequests && now < p.windowEnd+window
		p.windowEnd, p.requests = now+window, 0
		if !p.isHot {
			p.digest, p.rule, p.asked, p.end = r.Digest, r.Rule.Encoded, 0, 0
		}
	}
	if !p.has(r) {
		return false
	}
	p.requests++
	return p.isHot
}

func (p *place) has(r *store.Request) bool { return p.digest == r.Digest && p.rule == r.Rule.Encoded }

// Add follows each Decide that has set r.Lease, whoever has decided the request. asked is the time of that
// Decide. The owner has decided later, so the lease ends no later here than at the owner.
func (t *Table) Add(r *store.Request, v *store.Verdict, asked int64) {
	p := &t.places[r.Digest.Lo%size]
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.asked != asked || !p.has(r) {
		return
	}
	p.asked = 0
	if v.Leased {
		p.state, p.end = limit.State{FullAt: asked + int64(v.ResetAfter)}, asked+r.Rule.Single.LeaseTerm
	}
}

// Remove ends the lease of a key, and a lease that is on the way. Call Remove when the owner has answered a
// block, a settlement or a reset of the key.
func (t *Table) Remove(d store.Digest) {
	p := &t.places[d.Lo%size]
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.digest == d {
		p.asked, p.end = 0, 0
	}
}
