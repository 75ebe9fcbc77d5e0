package routing

import (
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/transport"
)

// Serve answers another replica's request if this replica owns the partition. Otherwise a hedged
// request, which was sent here because the owner is slow, is first relayed to the owner, and
// decided from this replica's copy only if the owner doesn't answer. In all other cases the
// requester is redirected to the owner that this replica knows.
func (rt *Router) Serve(ex *transport.Exchange, now clock.Instant) (relayTo *transport.Peer) {
	if rt.trustsOwnership(now) && rt.Ownership.DecideForPeer(ex, now) {
		return nil
	}
	owner := rt.member(rt.Ownership.Owner(ex.Request.Digest.Partition()))
	isElsewhere := owner != nil && owner.Peer != nil
	mayRelay := ex.Hedged && !ex.NoRelay
	if mayRelay && isElsewhere && owner.Reachable() {
		return owner.Peer
	}
	if ex.Hedged && rt.Ownership.DecideByCopy(&ex.Request, ex.ID, now, &ex.Verdict) {
		return nil
	}
	ex.NotOwner = true
	if isElsewhere {
		ex.Owner = uint64(owner.ID)
	}
	return nil
}
