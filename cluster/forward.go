package cluster

import (
	"context"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/membership"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/transport"
)

// result says how asking has ended.
type result uint8

const (
	silent    result = iota // nobody was reached, or nobody answered in time
	undecided               // a replica answered, but it neither owns the partition nor has a usable copy
	decided
	abandoned // the caller's context ended first
)

// answer is the result of asking. The other fields are set if the result is decided.
type answer struct {
	result  result
	verdict store.Verdict
	path    bucket.Path
	time    clock.Instant // of the decision
}

// decidedByOthers returns the answer for a verdict of the owner or of a standby.
func decidedByOthers(v store.Verdict, now clock.Instant) answer {
	if v.Degraded {
		return answer{decided, v, bucket.PathStandby, now}
	}
	return answer{decided, v, bucket.PathForwarded, now}
}

// A forwarder is one request on its way through the cluster. hedge.go decides whom it asks. Only one
// goroutine at a time may use a question.
type forwarder struct {
	node    *Node
	request store.Request
	made    clock.Instant // when the age of the request's receipt was right
	// id is assigned when the request is first sent. Retries and hedged requests reuse it, so the
	// owner charges the request once, whoever admits it.
	id   transport.ID
	sent int // the number of exchanges

	// The present attempt.
	half, expiry clock.Instant
	slowOwner    *transport.Exchange // the owner didn't answer in its time, but still may; or nil
}

func (n *Node) newForwarder(r store.Request, now clock.Instant) forwarder {
	return forwarder{node: n, request: r, made: now}
}

// deadlineMargin is the part of RequestTimeout that is left for the way back to the caller: inaccurate
// timers and the failure policy.
const deadlineMargin = 2 * time.Millisecond

// begin begins an attempt.
func (f *forwarder) begin(timeout time.Duration) {
	now, length := f.node.now(), timeout-deadlineMargin
	f.half, f.expiry = now.Add(length/2), now.Add(length)
}

// end ends an attempt. A late answer goes to the garbage collector.
func (f *forwarder) end() {
	f.slowOwner = nil
	f.node.ownership.RecordAlive(f.node.now())
}

func (f *forwarder) isFirstHalf() bool { return f.node.now() < f.half }

func (f *forwarder) isExpired() bool { return f.node.now() >= f.expiry }

// untilNextHalf returns the time until the present half of the attempt ends.
func (f *forwarder) untilNextHalf() time.Duration {
	now := f.node.now()
	if now < f.half {
		return f.half.Sub(now)
	}
	return f.expiry.Sub(now)
}

// requestAt returns the request with the present age of its receipt. With an old age, a refund
// would free tokens that have come back by themselves.
func (f *forwarder) requestAt(now clock.Instant) store.Request {
	r := f.request
	if r.Receipt.Tokens > 0 {
		r.Receipt.Age += now.Sub(f.made)
	}
	return r
}

// ask asks one replica.
func (f *forwarder) ask(ctx context.Context, t target) answer {
	isSelf := t.id == f.node.ownership.Self
	switch {
	case t.role == asSlowOwner:
		return f.awaitSlowOwner(ctx)
	case isSelf && t.role == asOwner:
		return f.askSelf(f.node.decideIfOwner)
	case isSelf:
		return f.askSelf(f.decideByOwnCopy)
	case t.role == asOwner:
		// In the second half, a replica that is still claiming the partition may use its copy.
		return f.askOwner(ctx, t.id, !f.isFirstHalf())
	}
	return f.askStandby(ctx, t.id)
}

// mayBeCharged reports whether some replica may have charged a request that the caller won't serve.
//
// A asks the owner B, which charges the key, but answers too late. Meanwhile the standby or the
// failure policy denies the request, or the caller gives up. The client would pay for nothing, so A
// must report the refusal to B. That is needless only if nothing was sent, or if B itself denied
// the request and nobody else was asked.
func (f *forwarder) mayBeCharged(a answer) bool {
	isRefused := a.result != decided || !a.verdict.Allowed
	isOnlyAnswer := f.sent == 1 && a.path == bucket.PathForwarded
	return f.request.Op == store.Take && f.request.Tokens > 0 && isRefused && f.sent > 0 && !isOnlyAnswer
}

// askOwner waits for the owner for half of the time that is left. After that it keeps the exchange
// as f.slowOwner, so that a late answer can still beat the hedged request. mayStandIn is
// transport.Exchange.Hedged.
func (f *forwarder) askOwner(ctx context.Context, owner replica.Incarnation, mayStandIn bool) answer {
	ex := f.send(owner, mayStandIn)
	if ex == nil {
		return answer{result: silent}
	}
	now := f.node.now()
	hedgeDelay := f.expiry.Sub(now) / 2
	timer := time.NewTimer(hedgeDelay)
	defer timer.Stop()
	if !transport.Await(ctx, timer.C, ex, nil) {
		if ctx.Err() != nil {
			return answer{result: abandoned}
		}
		f.node.lag.Record(f.node.now().Sub(now) - hedgeDelay)
		f.slowOwner = ex
		return answer{result: silent}
	}
	defer f.node.exchanges.Put(ex)
	next := replica.Incarnation(ex.Owner)
	isStranger := next != 0 && f.node.member(next) == nil
	if isStranger && !mayStandIn {
		// B has handed the partition to the newcomer C, and redirects us there. But gossip hasn't
		// told us about C yet, so we have no connection to it. B has one: ask B to relay the
		// request.
		return f.askOwner(ctx, owner, true)
	}
	return f.readOwner(ex)
}

// askStandby sends a hedged request to a standby, and waits until the standby answers or the slow
// owner decides after all. The standby relays the request to the owner if it can, and otherwise
// decides from its copy.
func (f *forwarder) askStandby(ctx context.Context, standby replica.Incarnation) answer {
	ex := f.send(standby, true)
	if ex == nil {
		return answer{result: silent}
	}
	defer f.node.exchanges.Put(ex)
	for ex.IsWaiting() {
		if !transport.Await(ctx, nil, f.slowOwner, ex) {
			return answer{result: abandoned}
		}
		if f.slowOwner.IsDecided() {
			return f.read(f.slowOwner)
		}
	}
	return f.read(ex)
}

// awaitSlowOwner gives a slow owner the rest of the time.
func (f *forwarder) awaitSlowOwner(ctx context.Context) answer {
	ex := f.slowOwner
	if ex == nil {
		return answer{result: silent}
	}
	if ex.IsWaiting() && !transport.Await(ctx, nil, ex, nil) {
		return answer{result: abandoned}
	}
	f.slowOwner = nil
	return f.readOwner(ex)
}

// decideByOwnCopy decides by this replica's buckets, whether it is their standby or has become
// their owner meanwhile.
func (f *forwarder) decideByOwnCopy(r *store.Request, now clock.Instant, v *store.Verdict) bool {
	return f.node.decideIfOwner(r, now, v) || f.node.ownership.DecideByCopy(r, f.id, now, v)
}

// askSelf lets this replica decide.
//
// A asks B, which charges the request, and then hands the partition to A before A has read the
// answer. A must not charge the request again. B's answer has come with the partition, so Once
// finds and repeats it.
func (f *forwarder) askSelf(decide func(*store.Request, clock.Instant, *store.Verdict) bool) answer {
	now := f.node.now()
	r := f.requestAt(now)
	var v store.Verdict
	if !f.node.answers.Once(f.id, &r, now, &v, func() bool { return decide(&r, now, &v) }) {
		return answer{result: undecided}
	}
	return decidedByOthers(v, now)
}

// send sends the request to a replica. The result is nil if the replica can't be reached, is known
// to be silent, or has no time left.
func (f *forwarder) send(to replica.Incarnation, standby bool) *transport.Exchange {
	m := f.node.member(to)
	if m == nil || f.isExpired() {
		return nil
	}
	ex := f.node.exchanges.Get()
	ex.Request, ex.ID, ex.Hedged = f.requestAt(f.node.now()), f.id, standby
	if err := m.Peer.Send(ex, f.expiry); err != nil {
		f.node.exchanges.Put(ex)
		return nil
	}
	f.id = ex.ID
	f.sent++
	return ex
}

// readOwner is read for the owner's answer. If the partition has moved, the next round asks its
// new owner.
func (f *forwarder) readOwner(ex *transport.Exchange) answer {
	if ex.NotOwner {
		f.node.ownership.Redirect(f.request.Digest.Partition(), replica.Incarnation(ex.Owner))
	}
	return f.read(ex)
}

// read translates an exchange that has ended.
func (f *forwarder) read(ex *transport.Exchange) answer {
	switch {
	case ex.IsDecided():
		f.node.denials.Observe(&f.request, &ex.Verdict, f.made, ex.Answered, f.node.timeline.Epoch())
		f.node.slack.Observe(&f.request, ex.Verdict, f.made, ex.Answered)
		return decidedByOthers(ex.Verdict, ex.Answered)
	case ex.NotOwner:
		return answer{result: undecided}
	}
	return answer{result: silent}
}

// member returns the member with the id, or nil.
func (n *Node) member(id replica.Incarnation) *membership.Member {
	return n.members.Roster().ByID(id)
}
