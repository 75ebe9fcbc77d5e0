package ownership

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/partition"
	"github.com/shoal-dev/shoal/ring"
)

const (
	handOverPollInterval = 10 * time.Millisecond
	// noReceiverTimeout is how long HandOver keeps trying while all other members are unreachable or
	// leaving.
	noReceiverTimeout = time.Second
	// passOnTimeout is how long a leaving replica may spend passing its retired copies to a member.
	passOnTimeout = time.Second
)

var (
	errNoReceiver = errors.New("no member answers")
	errReplaced   = errors.New("a newer replica has taken the name")
)

// HandOver waits until the cluster no longer needs this replica. It makes progress only once
// SetView has been called with View.Leaving set.
//
// Every partition, copy and report must reach an owner; otherwise the result is an error. That
// includes the copy of an owner that has just crashed. Then HandOver waits until those owners have
// standbys and snapshots, and logs a warning if ctx ends first. The wait also ends if a newer
// replica takes this replica's name.
func (o *Ownership) HandOver(ctx context.Context) error {
	// Save once more, without the partitions that are safe elsewhere. Otherwise their old counts would stay
	// in our last snapshot. A restore keeps the larger usage, so those counts could undo a later reset.
	defer o.SaveAgain()
	left := partition.Unfinished{Unconfirmed: ring.Partitions}
	for lastReachable := o.Now(); ; idle.Sleep(ctx, handOverPollInterval) {
		latest, now := o.unfinished(), o.Now()
		if latest.HasReceiver {
			lastReachable = now
		}
		err := context.Cause(ctx)
		if now.Sub(lastReachable) > noReceiverTimeout {
			err = errNoReceiver
		}
		if latest.IsReplaced { // we are no longer in the view, so latest is meaningless; keep left as it is
			err = errReplaced
		} else {
			left = latest
		}
		switch {
		case left.Unconfirmed+left.Unreported+left.WithoutBackup == 0:
			return nil
		case err == nil:
			continue
		case left.Unconfirmed > 0:
			return fmt.Errorf("ownership: %d partitions were not handed over: %w", left.Unconfirmed, err)
		case left.Unreported > 0:
			return fmt.Errorf("ownership: degraded charges in %d partitions were not reported: %w", left.Unreported, err)
		}
		o.Log.WarnContext(ctx, "some partitions have no standby or no snapshot yet, so a crash of their owner would reset limits", "partitions", left.WithoutBackup)
		return nil
	}
}

func (o *Ownership) unfinished() partition.Unfinished {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.table.Unfinished(o.Now())
}

// PassOnRetired sends the copies that remain after HandOver to a long-running member, in case the
// replicas of a new release crash and lose all newer copies. It tries only once, because these
// copies are just a last resort.
func (o *Ownership) PassOnRetired(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, passOnTimeout)
	defer cancel()
	o.mu.Lock()
	to := o.table.LongRunningMember(o.Now())
	o.mu.Unlock()
	if to == 0 {
		return
	}
	for i := 0; i < ring.Partitions; {
		batch := partition.NewBatch(to)
		for ; i < ring.Partitions && len(batch) <= maxBatchBytes; i++ {
			batch = o.appendRetired(batch, i)
		}
		if isEmpty := len(batch) == len(partition.NewBatch(to)); isEmpty {
			return
		}
		if err := o.send(ctx, to, batch); err != nil {
			return
		}
	}
}

func (o *Ownership) appendRetired(batch []byte, i int) []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.table.AppendRetired(batch, i, o.Now())
}
