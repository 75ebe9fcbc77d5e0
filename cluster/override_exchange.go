package cluster

import (
	"context"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/overrides"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/pb"
)

// This file connects the table of overrides with the other replicas.

// overrideConfirmTimeout is how long to wait for the members to confirm a change. It is also the
// timeout of each call that exchanges overrides.
const overrideConfirmTimeout = 2 * time.Second

// awaitOverridesConfirmed waits until all members have the overrides of this replica, and returns
// how many replicas have them.
func (n *Node) awaitOverridesConfirmed(ctx context.Context) (replicas int) {
	ctx, cancel := n.lag.WithTimeout(ctx, overrideConfirmTimeout)
	defer cancel()
	for version := n.overrides.Version(); ; {
		others := n.otherMembers()
		confirmed := n.overrides.CountConfirmed(others, version)
		if confirmed == len(others) || n.life.phase().hasStopped() || !idle.Sleep(ctx, readyPollInterval) {
			return confirmed + 1
		}
	}
}

// overridesCallKind identifies the calls that exchange overrides.
const overridesCallKind = uint8(pb.CallKind_CALL_OVERRIDES)

func (n *Node) newOverrides() *overrides.Table {
	return overrides.New(overrides.Config{
		Members: n.otherMembers,
		Call: func(ctx context.Context, to replica.Incarnation, payload []byte) ([]byte, error) {
			return n.router.Call(ctx, to, overridesCallKind, payload, overrideConfirmTimeout)
		},
		Changed: n.overridesChanged, Wall: n.clock.Wall, Go: n.background, Log: n.config.Log,
	})
}

// mergeOverrides merges an encoded table of overrides from another replica or from a snapshot.
func (n *Node) mergeOverrides(table []byte) ([]byte, error) {
	merged, err := n.overrides.Merge(table)
	return merged, n.ownership.SkipUnreadable(err)
}

// otherMembers returns the members without this replica.
func (n *Node) otherMembers() (others []replica.Incarnation) {
	for _, m := range n.members.Roster().Members {
		if m.Peer != nil {
			others = append(others, m.ID)
		}
	}
	return others
}
