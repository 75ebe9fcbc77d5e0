package ownership

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/partition"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/internal/unreadable"
)

// losses tracks lost partitions and unreadable items, for the metrics and the log.
type losses struct {
	count int64 // total number of lost partitions, logged or not
	// awaitingReload holds the partitions that were taken over without a current copy, each with
	// the reason. They count as lost unless a snapshot restores them.
	awaitingReload map[int]error
	unlogged       map[error][]int // lost partitions not yet logged, keyed by reason

	nextWarning clock.Instant // the earliest time of the next warning about unreadable items
	unreadable  int64         // total number of unreadable items
}

// recordLossUnlessSaved records the loss of partition i. If a snapshot may still have the buckets,
// it schedules a reload of the snapshots instead, and the loss is recorded only if they lack the
// partition. o.mu is held.
func (o *Ownership) recordLossUnlessSaved(i int, reason error) {
	if !o.SavesSnapshots || errors.Is(reason, store.ErrNoRoom) {
		o.recordLoss(i, reason)
		return
	}
	if o.losses.awaitingReload == nil {
		o.losses.awaitingReload = map[int]error{}
	}
	o.losses.awaitingReload[i] = reason
	o.ReloadSnapshots()
}

// Refill calls load, which should Restore the snapshots of all other replicas. Partitions that were
// taken over without a copy, and are in no snapshot, are then counted as lost. If load returns
// false, it hasn't finished, and Refill must be called again.
func (o *Ownership) Refill(load func() (hasEnded bool)) {
	o.mu.Lock()
	blank := slices.Collect(maps.Keys(o.losses.awaitingReload))
	o.mu.Unlock()
	if !load() {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, i := range blank {
		if reason := o.losses.awaitingReload[i]; reason != nil {
			delete(o.losses.awaitingReload, i)
			o.recordLoss(i, reason)
		}
	}
}

// recordLoss counts a partition that has lost some or all of its buckets. o.mu is held, and a log handler may
// block, so another goroutine writes the log.
func (o *Ownership) recordLoss(i int, reason error) {
	o.losses.count++
	if o.losses.unlogged == nil {
		o.losses.unlogged = map[error][]int{}
		o.Go("logging lost partitions", o.logLosses)
	}
	o.losses.unlogged[reason] = append(o.losses.unlogged[reason], i)
}

func (o *Ownership) logLosses() {
	o.mu.Lock()
	unlogged := o.losses.unlogged
	o.losses.unlogged = nil
	o.mu.Unlock()
	for reason, partitions := range unlogged {
		slices.Sort(partitions)
		message := "partitions have lost their counts, so some keys start with full buckets and without their blocks"
		if errors.Is(reason, partition.ErrRetiredCopy) {
			message = "partitions have lost their counts since their last move, and continue with older counts"
		}
		o.Log.Warn(message, "reason", reason.Error(), "partitions", len(partitions), "first", partitions[:min(len(partitions), 10)])
	}
}

// warningInterval is the shortest time between two warnings about unreadable items. Without it, one
// unreadable bucket of a busy key would cause ten warnings a second.
const warningInterval = time.Minute

// SkipUnreadable counts and logs the unreadable items in err, and returns the other errors.
func (o *Ownership) SkipUnreadable(err error) error {
	if err == nil {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.skipUnreadableLocked(err)
}

// skipUnreadableLocked implements SkipUnreadable. o.mu is held, and a log handler may block, so another
// goroutine writes the log.
func (o *Ownership) skipUnreadableLocked(err error) error {
	skipped, others := unreadable.Split(err)
	if skipped.Count == 0 {
		return others
	}
	o.losses.unreadable += int64(skipped.Count)
	if now, total := o.Now(), o.losses.unreadable; now >= o.losses.nextWarning {
		o.losses.nextWarning = now.Add(warningInterval)
		o.Go("logging unreadable items", func() {
			o.Log.Warn("items from another replica or a snapshot can't be read, so their keys may lose their counts; use the same time zone database and the same release on all replicas",
				"cause", skipped.Cause, "total", total)
		})
	}
	return others
}
