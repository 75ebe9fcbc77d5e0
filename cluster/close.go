package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
)

const (
	// closeTime bounds the time until all partitions have moved.
	closeTime = 10 * time.Second
	// A leaving replica still answers the replicas that don't know the next owners yet, for two
	// request timeouts within these bounds.
	minLinger, maxLinger = 100 * time.Millisecond, time.Second
)

// Close leaves the cluster and waits for all goroutines of the node. The replica is no longer
// Ready, but still decides, while its partitions move to other replicas. Afterwards the failure
// policy of the rule decides each request.
//
// The end of ctx has no effect, so
//
//	defer node.Close(ctx)
//
// is right even if a signal ends ctx. Close waits until the next owners have standbys
// and snapshots. That usually takes 1 s, or 4 s with Config.Snapshots, and at most 11 s. If not all
// partitions have moved by then, the cluster loses as much as after a crash; Config.Log and the
// error say so. The log gets the values of ctx. A second call waits for the first, and returns the
// same error. Config.Snapshots may take 10 s more, and the error also says if changes remain unsaved.
//
// The last replica of a cluster hands nothing over, and returns no error. But the log warns if the replica
// has lost members within the last hour, because such members may still run beyond a split.
func (n *Node) Close(ctx context.Context) error {
	if !n.closing.CompareAndSwap(false, true) {
		<-n.ended
		return n.closeErr
	}
	defer close(n.ended)
	n.endWaits()
	if !n.config.isStandalone() && !n.failed.Load() {
		n.closeErr = n.leave(context.WithoutCancel(ctx))
	}
	n.closed.Store(true)
	n.shut()
	for n.running.Load() > 0 {
		<-n.stopped
	}
	n.closeErr = errors.Join(n.closeErr, n.saveErr)
	return n.closeErr
}

// leave hands all partitions over and says farewell.
func (n *Node) leave(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, closeTime)
	defer cancel()
	n.slack.Close(limited) // while the owners are still where they were
	n.members.Announce()
	err := n.ownership.HandOver(limited)
	if !n.config.AskOnly {
		n.stayReachable(limited, err == nil)
	}
	n.refunds.drain(limited)
	n.ownership.CloseCopies()
	// This replica has gone on deciding, perhaps without an owner, so it may have more to report. But once
	// a successor has its name, the members ignore it.
	if err == nil && limited.Err() == nil && !n.isReplaced(n.members.Roster()) {
		err = n.ownership.HandOver(limited)
	}
	n.members.Leave()
	if err != nil {
		n.config.Log.WarnContext(ctx, "left before all partitions have moved, so some limits may admit more for a while", "error", err)
	}
	return err
}

// stayReachable waits until the members know where the partitions of this replica are now.
func (n *Node) stayReachable(ctx context.Context, hasHandedOver bool) {
	isLast := !n.members.Roster().Assigned(0).Takes()
	if lost := n.members.Lost(); isLast && len(lost) > 0 {
		n.config.Log.WarnContext(ctx, "no member is left to take the partitions; if lost members still run, some limits may admit more for a while", "lost", lost)
	}
	if !hasHandedOver {
		return
	}
	_ = n.members.Understood(ctx) // the members also learn it from the farewell
	if len(n.members.Roster().Members) > 1 {
		idle.Sleep(ctx, min(max(minLinger, 2*n.config.RequestTimeout), maxLinger))
	}
}

// shut closes all connections, and ends the background goroutines.
func (n *Node) shut() {
	n.shutDown.Do(func() {
		n.cancel()
		n.members.Close()
	})
}
