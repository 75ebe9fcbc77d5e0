package routing

import (
	"context"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/lag"
	"github.com/shoal-dev/shoal/transport"
)

// This file sends Takes and Peeks to their owners for the first time, for any number of keys in one
// goroutine. Usually all owners answer in time, and Forward only reads the answers. Otherwise
// Forward continues with retries and hedged requests.

// A Group sends several requests to their owners. Add each request, call Ask once, and then pass each
// request to Forward. A Group is not safe for concurrent use.
type Group struct {
	router *Router
	batch  *transport.Batch
	// sentAt and timeout describe the first attempt of all requests.
	sentAt    clock.Instant
	timeout   lag.Timeout
	hasUnsent bool
}

// firstTry is a request that a Group has sent to its owner.
type firstTry struct {
	exchange *transport.Exchange // nil if nothing was sent
	sentAt   clock.Instant
	timeout  lag.Timeout
}

// NewGroup returns an empty Group.
func (rt *Router) NewGroup() Group {
	return Group{router: rt, batch: rt.batches.Get(), sentAt: rt.now(), timeout: rt.Lag.NewTimeout(rt.Timeout)}
}

// Add adds a request for which DecideHere has found no answer.
func (g *Group) Add(r *Pending) {
	rt := g.router
	owner := rt.member(rt.Ownership.Owner(r.Digest.Partition()))
	isElsewhere := owner != nil && owner.Peer != nil
	if !isElsewhere || !rt.IsRunning() {
		g.hasUnsent = true
		return
	}
	ex := rt.exchanges.Get()
	ex.Request = r.Request
	_, expiry := attemptTimes(g.sentAt, g.timeout.Length)
	if err := g.batch.Add(owner.Peer, ex, expiry); err != nil {
		rt.exchanges.Put(ex)
		g.hasUnsent = true
		return
	}
	r.first = firstTry{ex, g.sentAt, g.timeout}
}

// Ask sends the requests, and waits for the owners' verdicts. It returns early as soon as one
// request needs a retry or a hedged request. If that request had to wait for the other answers
// first, it could run out of time.
func (g *Group) Ask(ctx context.Context) {
	defer g.router.batches.Put(g.batch)
	g.batch.Send()
	if !g.hasUnsent {
		halfway, _ := attemptTimes(g.sentAt, g.timeout.Length)
		g.batch.Await(ctx, halfway.Sub(g.router.now()))
	}
	g.router.Ownership.RecordAlive(g.router.now())
}

// IsAnswered reports whether a Group has got the owner's verdict, so that Forward won't wait.
func (r *Pending) IsAnswered() bool { return r.first.exchange.IsDecided() }

// forwarderOf returns the forwarder for r, which takes over the first try, if there is one.
func (rt *Router) forwarderOf(r *Pending) forwarder {
	try := r.first
	if try.exchange == nil {
		return rt.newForwarder(r.Request, rt.now())
	}
	f := rt.newForwarder(r.Request, try.sentAt)
	f.firstExchange, f.id, f.sendCount, f.timeout = try.exchange, try.exchange.ID, 1, try.timeout
	f.halfway, f.expiry = attemptTimes(try.sentAt, try.timeout.Length)
	return f
}
