package routing

import (
	"context"
	"fmt"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/membership"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/transport"
)

// This file reaches other replicas for the packages that have messages of their own, such as slots.

// Call sends a message of the given pb.CallKind to another replica, and returns its answer. The
// timeout grows if either side is overloaded.
func (rt *Router) Call(ctx context.Context, to replica.Incarnation, kind uint8, payload []byte, timeout time.Duration) ([]byte, error) {
	m := rt.member(to)
	if m == nil || m.Peer == nil {
		return nil, fmt.Errorf("cluster: incarnation %x is not a member", to)
	}
	ctx, cancel := rt.Lag.WithTimeout(ctx, max(timeout, m.Peer.Grace()))
	defer cancel()
	answer, err := m.Peer.Call(ctx, kind, payload)
	if err != nil {
		err = fmt.Errorf("calling %s: %w", m.Name, err)
	}
	return answer, err
}

// SilentSince returns when a member went silent, or 0 if it isn't silent. A member whose first
// connection is still being established isn't silent.
func (rt *Router) SilentSince(id replica.Incarnation) clock.Instant {
	return rt.peerHealth(id).SilentSince
}

// IsCutOff reports whether the connection to a member is cut off; see transport.Health.
func (rt *Router) IsCutOff(id replica.Incarnation) bool { return rt.peerHealth(id).IsCutOff }

// peerHealth returns the state of the connection to a member. The result is zero for this replica and
// for unknown replicas.
func (rt *Router) peerHealth(id replica.Incarnation) transport.Health {
	m := rt.member(id)
	if m == nil || m.Peer == nil {
		return transport.Health{}
	}
	return m.Peer.Health()
}

// OwnerOrStandby returns the owner of a partition. While the owner is unreachable, it prefers
// the standby, which is the first to learn of a takeover.
func (rt *Router) OwnerOrStandby(partition int) replica.Incarnation {
	owner := rt.Ownership.Owner(partition)
	if rt.member(owner).Reachable() {
		return owner
	}
	if standby := rt.member(rt.Ownership.Standby(partition)); standby.Reachable() && standby.Peer != nil {
		return standby.ID
	}
	return owner
}

// member returns the member with the id, or nil.
func (rt *Router) member(id replica.Incarnation) *membership.Member {
	return rt.Members.Roster().ByID(id)
}
