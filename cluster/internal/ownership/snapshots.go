package ownership

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/pb"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/internal/unreadable"
	"github.com/shoal-dev/shoal/ring"
)

// This file implements the methods that package snapshots calls.

// maxSiblingAge caps the age of a copy read from a snapshot, so that time arithmetic can't
// overflow.
const maxSiblingAge = 366 * 24 * time.Hour

// saveProgress tracks which changes aren't in the storage yet. Snapshots are numbered from 1.
type saveProgress struct {
	hasUnsaved   bool // there are changes since the last snapshot began
	begun, saved int  // numbers of the last snapshot started and the last one stored
	// firstComplete holds, for each partition, the number of the first snapshot that includes all
	// buckets that this replica acquired or merged.
	firstComplete [ring.Partitions]int
}

func (s *saveProgress) recordArrival(i int) { s.firstComplete[i] = s.begun + 1 }

func (s *saveProgress) hasSavedArrivals(i int) bool { return s.saved >= s.firstComplete[i] }

func (o *Ownership) markUnsaved() {
	o.progress.hasUnsaved = true
	o.saveDue.Send()
}

// Changed returns a channel that receives when HasUnsaved becomes true. It works only while Run is
// running; a standalone replica uses store.Store.Changed.
func (o *Ownership) Changed() <-chan struct{} { return o.saveDue }

// HasUnsaved reports whether there are changes since the last call of CopyAll or CopyChanges.
func (o *Ownership) HasUnsaved() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.table.RecordCharges()
	o.collectChanges()
	o.copiesDue.Send()
	return o.progress.hasUnsaved
}

// CopyAll yields a whole snapshot in parts, for Restore. It covers the partitions of which this
// replica may be the last holder, and the limits whose periods are long enough to be saved. There
// are at most store.Shards parts, and each but the last has at least partBytes. The caller must
// then call Saved or SaveAgain.
func (o *Ownership) CopyAll(partBytes int) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		o.beginSnapshot()
		for shard := 0; shard < store.Shards; {
			var part []byte
			for ; shard < store.Shards && len(part) < partBytes; shard++ {
				part = o.appendShard(part, shard)
			}
			if len(part) == 0 || !yield(part) {
				return
			}
		}
	}
}

func (o *Ownership) beginSnapshot() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.progress.hasUnsaved = false
	o.progress.begun++
}

// appendShard appends the snapshot of one shard's partitions to b. It locks o.mu for one shard at a
// time, because a transfer or a copy may be waiting for the lock.
func (o *Ownership) appendShard(b []byte, shard int) []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	var saved pb.SavedPartitions
	now := o.Now()
	o.Store.CopySaved(shard, now, func(i int, buckets []byte) {
		saved.Partitions = append(saved.Partitions, o.table.CopiesToSave(i, buckets, now)...)
	})
	return pb.Append(b, &saved)
}

// CopyChanges returns a snapshot of the buckets changed since the last CopyAll. It returns nil if
// the changes exceed maxBytes, or if a whole snapshot is needed, as after the arrival of a
// partition. The caller must then call CopyAll.
func (o *Ownership) CopyChanges(maxBytes int) (changes []byte) {
	const partitionsPerLock = 64
	o.beginSnapshot()
	for first := 0; first < ring.Partitions; first += partitionsPerLock {
		var ok bool
		changes, ok = o.appendChanges(changes, first, first+partitionsPerLock)
		if !ok || len(changes) > maxBytes {
			return nil
		}
	}
	return changes
}

// appendChanges appends the changes of the partitions from first to end-1.
func (o *Ownership) appendChanges(b []byte, first, end int) (_ []byte, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	// Collect the changes first, because CopyUnsaved returns only buckets that were collected. Otherwise
	// the snapshot could lack a change that its position claims to include.
	o.collectChanges()
	var saved pb.SavedPartitions
	now := o.Now()
	for i := first; i < end; i++ {
		changes, age, isKnown := o.Store.CopyUnsaved(i, now)
		copies := o.table.CopiesToSave(i, changes, now)
		if len(copies) == 0 {
			continue
		}
		if hasSiblings := len(copies) > 1; hasSiblings || !isKnown {
			return b, false
		}
		if len(changes) == 0 {
			copies[0].Copy = nil                 // unchanged: reuse the whole snapshot's copy
			age = age.Truncate(time.Millisecond) // equal ages compress well
		}
		copies[0].BaseAge = int64(age)
		saved.Partitions = append(saved.Partitions, copies[0])
	}
	return pb.Append(b, &saved), true
}

// Saved records that the last snapshot is in the storage.
func (o *Ownership) Saved() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.progress.saved = o.progress.begun
}

// SaveAgain schedules a snapshot even if no bucket has changed.
func (o *Ownership) SaveAgain() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.markUnsaved()
}

// Restore loads one part of a whole snapshot, and passes its buckets to their owners. changes is
// nil, or a later result of CopyChanges, in which case age is the age of the changes. Restore a
// replica's newer snapshots first. A negative age means that the wall clock went backwards. Then no
// tokens are refilled, and calendar windows end by the current clock. Unreadable items are skipped;
// Restore fails only if no partition is readable.
func (o *Ownership) Restore(name string, whole, changes []byte, age time.Duration) error {
	defer o.movesDue.Send()
	saved := new(pb.SavedPartitions)
	skipped := pb.ReadList(whole, saved)
	if changes != nil {
		saved = patch(saved, changes, &skipped)
	}
	if skipped.Count > 0 && len(saved.Partitions) == 0 {
		return fmt.Errorf("ownership: %w", skipped.Cause)
	}
	made := o.Now().Add(-max(0, age))
	for _, p := range saved.Partitions {
		if p.Partition >= ring.Partitions {
			skipped.Add(fmt.Errorf("there is no partition %d", p.Partition))
			continue
		}
		if age < 0 && p.Copy != nil {
			var err error
			p.Copy.Buckets, err = o.Store.RealignCopy(int(p.Partition), p.Copy.Buckets, -age, made)
			skipped.Add(err)
		}
		o.restore(int(p.Partition), p.Copy, name, made.Add(-min(max(0, time.Duration(p.Age)), maxSiblingAge)))
	}
	return o.SkipUnreadable(skipped.Err())
}

// patch applies changes to one part of their whole snapshot. It leaves out the partitions that the
// changes lack, since these have moved away.
func patch(whole *pb.SavedPartitions, changes []byte, skipped *unreadable.Items) *pb.SavedPartitions {
	changed, patched := new(pb.SavedPartitions), new(pb.SavedPartitions)
	skipped.Add(pb.ReadList(changes, changed).Err())
	var patcher store.Patcher
	for _, p := range changed.Partitions {
		i := slices.IndexFunc(whole.Partitions, func(w *pb.SavedPartition) bool { return w.Partition == p.Partition })
		if i < 0 {
			continue // the partition is in another part
		}
		patched.Partitions = append(patched.Partitions, p)
		base, buckets := whole.Partitions[i].Copy, p.Copy.GetBuckets()
		p.Copy = cmp.Or(p.Copy, base) // an unchanged partition has no copy of its own
		if p.Copy == nil || p.Partition >= ring.Partitions {
			continue // nothing valid to patch; leave the entry to Restore
		}
		var err error
		p.Copy.Buckets, err = patcher.Patch(int(p.Partition), base.GetBuckets(), buckets, time.Duration(p.BaseAge))
		skipped.Add(err)
	}
	return patched
}

func (o *Ownership) restore(i int, c *pb.Copy, name string, made clock.Instant) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.losses.awaitingReload, i)
	o.table.Restore(i, c, name, made, o.Now())
}

// NeedsSnapshot reports whether the named snapshot must be kept: it has a copy that no later
// snapshot contains, and that the partition's owner hasn't yet merged and backed up.
func (o *Ownership) NeedsSnapshot(name string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.table.NeedsSnapshot(name)
}

// AskOwners starts polling the other owners until they have saved all buckets that they acquired or
// merged.
func (o *Ownership) AskOwners() {
	defer o.movesDue.Send()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.table.AskOwners(o.Now())
}

// OwnersHaveSaved reports whether all owners have saved the buckets that they acquired or merged.
// Call AskOwners first.
func (o *Ownership) OwnersHaveSaved() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.table.OwnersHaveSaved()
}
