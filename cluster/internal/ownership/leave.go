package ownership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/cluster/internal/idle"
)

const (
	leaveInterval = 10 * time.Millisecond
	// aloneTime is how long a leaving replica looks for a member with a sign of life.
	aloneTime = time.Second
)

var errNoReceiver = errors.New("ownership: no member answers, so partitions were not handed over")

// HandOver waits until the replica isn't needed any more: all partitions are handed over, and
// all reports are acknowledged. View.Leaving must be set before, or soon.
func (o *Ownership) HandOver(ctx context.Context) error {
	for last := o.Now(); ; idle.Sleep(ctx, leaveInterval) {
		now := o.Now()
		left, hasReceiver := o.unfinished(now)
		switch {
		case left == 0:
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("ownership: %d partitions were not handed over: %w", left, context.Cause(ctx))
		case hasReceiver:
			last = now
		case now-last > int64(aloneTime):
			return errNoReceiver
		}
	}
}

// unfinished returns the number of partitions that need the replica, and whether any member can
// take them. If all replicas leave, the number is 0.
func (o *Ownership) unfinished(now int64) (partitions int, hasReceiver bool) {
	o.lock()
	defer o.mu.Unlock()
	v := o.view.Load()
	if v == nil || v.Assigned[0] == 0 {
		return 0, false
	}
	for i := range o.partitions {
		p := &o.partitions[i]
		if !v.Leaving || p.handoff.State() != handoff.None || p.notes.isWaiting() {
			partitions++
		}
	}
	return partitions, o.reachable(0, now) != 0
}

// KeepCopies waits after HandOver until each new owner has a standby, or until ctx ends. If a new owner
// crashes before, only this replica has the buckets.
func (o *Ownership) KeepCopies(ctx context.Context) {
	for o.hasLastCopies() {
		if ctx.Err() != nil {
			o.Log.WarnContext(ctx, "some moved partitions may have no standby yet, so a crash of their new owner would reset limits")
			return
		}
		idle.Sleep(ctx, moveInterval)
	}
}

// hasLastCopies reports whether a partition was handed over, and no owner has sent dropCopy yet. A single
// owner has no standby, and sends no dropCopy.
func (o *Ownership) hasLastCopies() bool {
	o.lock()
	defer o.mu.Unlock()
	v := o.view.Load()
	if v == nil || slices.Min(v.Assigned) == slices.Max(v.Assigned) {
		return false
	}
	for i := range o.partitions {
		if p := &o.partitions[i]; !p.usable && p.position != (position{}) {
			return true
		}
	}
	return false
}
