package ownership

import (
	"context"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/partition"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
)

// moveLoop sends all messages except copies: claims, transfers and reports.

const (
	// moveInterval is the time between two passes, as long as a partition is active.
	moveInterval = 50 * time.Millisecond
	// reportInterval is the shortest time between two passes for new charges.
	reportInterval = 5 * time.Millisecond
	// maxMoves is the length of a full batch. It is short, because requests for its partitions wait
	// for all of it.
	maxMoves = 64 << 10
	// After a long batch the sender pauses for delayPerByte for each byte, so that requests notice
	// little: 2 MB/s.
	delayPerByte = 500 * time.Nanosecond
)

// moveLoop sleeps while no partition is active.
func (o *Ownership) moveLoop(ctx context.Context) {
	for idle.Wait(ctx, o.moves) {
		for ctx.Err() == nil {
			isActive := o.pass(ctx)
			if !isActive {
				break
			}
			idle.WaitAtMost(ctx, o.moves, moveInterval)
		}
	}
}

// reportLoop wakes moveLoop once for many charges, because a pass looks at all partitions.
func (o *Ownership) reportLoop(ctx context.Context) {
	for idle.Wait(ctx, o.charged) {
		o.moves.Send()
		idle.Sleep(ctx, reportInterval)
	}
}

// pass starts the calls that are due now, one at most for each member.
func (o *Ownership) pass(ctx context.Context) (isActive bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	due, isActive := o.table.Due(o.Now())
	if len(due) == 0 {
		return isActive
	}
	for _, to := range o.View().Members {
		if len(due[to]) > 0 && !o.calling[to] {
			o.calling[to] = true
			o.Go("calling about partitions", func() { o.call(ctx, to, due[to]) })
		}
	}
	return isActive
}

// call sends the messages about some partitions to a member.
func (o *Ownership) call(ctx context.Context, to replica.Incarnation, due []int) {
	defer func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.calling, to)
	}()
	batch := partition.NewBatch(to)
	// In two cases, probe the member B with an empty batch first:
	//
	//   - A transfer is due. Writing it stops all decisions for the partition until B answers,
	//     which would be long if B has just crashed.
	//   - B is silent. A report would wait in B's socket, and when B reads it at last, it would
	//     charge tokens that have come back meanwhile.
	if isSilent := o.SilentSince(to) != 0; isSilent || slices.ContainsFunc(due, o.Store.Owns) {
		if err := o.send(ctx, to, batch); err != nil {
			return
		}
	}
	for _, i := range due {
		batch = o.appendDue(batch, i, to)
		if len(batch) > maxMoves {
			break
		}
	}
	if err := o.send(ctx, to, batch); err != nil {
		return
	}
	if len(batch) > maxMoves/2 && !o.View().Leaving {
		idle.Sleep(ctx, time.Duration(len(batch))*delayPerByte)
	}
	if len(batch) > maxMoves {
		o.moves.Send() // for the partitions that are left
	}
}

// appendDue locks for one partition only, because a transfer takes long to write.
func (o *Ownership) appendDue(batch []byte, i int, to replica.Incarnation) []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.table.AppendDue(batch, i, to, o.Now())
}
