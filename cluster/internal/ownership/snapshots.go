package ownership

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/pb"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/internal/unreadable"
	"github.com/shoal-dev/shoal/ring"
)

// This file has what package snapshots needs.

// Groups is the number of groups of partitions. A snapshot has one group. store.Shards is a multiple of
// Groups.
const Groups = 16

// maxSiblingAge keeps sums of times within an int64.
const maxSiblingAge = 366 * 24 * time.Hour

// savedGroup says what the snapshots of a group lack.
type savedGroup struct {
	isUnsaved bool // there are changes since the last AppendSnapshot
	// arrived counts how often buckets have come from elsewhere. So many of these arrivals were
	// written by the last AppendSnapshot, and so many are in the storage.
	arrived, written, saved int
}

func (g savedGroup) hasSavedArrivals() bool { return g.saved == g.arrived }

func (o *Ownership) markUnsaved(partition int) {
	o.groups[partition%Groups].isUnsaved = true
	o.saves.Send()
}

func (o *Ownership) markAllUnsaved() {
	for group := range Groups {
		o.markUnsaved(group)
	}
}

func (o *Ownership) saveAllAgain() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.markAllUnsaved()
}

// Changed returns a channel that receives when Unsaved has a group again. Only a replica that calls Run has
// the channel; a standalone replica has store.Store.Changed.
func (o *Ownership) Changed() <-chan struct{} { return o.saves }

// Unsaved returns the groups with changes since their last AppendSnapshot.
func (o *Ownership) Unsaved() (groups []int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.table.NoteCharges()
	o.collectChanges()
	o.copies.Send()
	for i, g := range o.groups {
		if g.isUnsaved {
			groups = append(groups, i)
		}
	}
	return groups
}

// AppendSnapshot appends the copies of a group to b, for Restore. They have the buckets of all long
// limits for which this replica may be the last holder. Saved or SaveAgain must follow.
func (o *Ownership) AppendSnapshot(b []byte, group int) []byte {
	o.beginSnapshot(group)
	for shard := group; shard < store.Shards; shard += Groups {
		b = o.appendShard(b, shard)
	}
	return b
}

func (o *Ownership) beginSnapshot(group int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	g := &o.groups[group]
	g.isUnsaved, g.written = false, g.arrived
}

// AppendChanges is AppendSnapshot for the buckets that have changed since the last call of that. ok is false if more
// has happened, such as a move of a partition. Then AppendSnapshot must follow.
func (o *Ownership) AppendChanges(b []byte, group int) (_ []byte, ok bool) {
	o.beginSnapshot(group)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.collectChanges() // a copy must have all changes up to its position
	var saved pb.SavedPartitions
	for i := group; i < ring.Partitions; i += Groups {
		changes, age, isKnown := o.Store.CopyUnsaved(i, o.Now())
		copies := o.table.Save(i, changes, o.Now())
		if len(copies) == 0 {
			continue
		}
		if hasSiblings := len(copies) > 1; hasSiblings || !isKnown {
			return b, false
		}
		copies[0].BaseAge = int64(age)
		saved.Partitions = append(saved.Partitions, copies[0])
	}
	return pb.Append(b, &saved), len(saved.Partitions) > 0
}

// appendShard locks o.mu for few partitions, because a transfer or a copy may wait for the lock.
func (o *Ownership) appendShard(b []byte, shard int) []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	var saved pb.SavedPartitions
	now := o.Now()
	o.Store.CopySaved(shard, now, func(i int, buckets []byte) {
		saved.Partitions = append(saved.Partitions, o.table.Save(i, buckets, now)...)
	})
	return pb.Append(b, &saved)
}

// Saved notes that the last AppendSnapshot of a group is in the storage.
func (o *Ownership) Saved(group int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.groups[group].saved = o.groups[group].written
}

// SaveAgain notes that the last AppendSnapshot of a group was not saved.
func (o *Ownership) SaveAgain(group int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.markUnsaved(group)
}

// Restore brings the buckets of a snapshot to their owners. changes is nil, or a later result of AppendChanges, and
// then age is that of the changes. Of two snapshots of one replica, restore the later first. A negative age says that the wall clock has gone backwards. Then no token comes back, and
// calendar windows end when the present clock says. Unreadable items are skipped; the error says that
// no partition is left.
func (o *Ownership) Restore(name string, whole, changes []byte, age time.Duration) error {
	defer o.moves.Send()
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
			p.Copy.Buckets, err = o.Store.Realigned(int(p.Partition), p.Copy.Buckets, -age, made)
			skipped.Add(err)
		}
		o.restore(int(p.Partition), p.Copy, name, made.Add(-min(max(0, time.Duration(p.Age)), maxSiblingAge)))
	}
	return o.SkipUnreadable(skipped.Err())
}

// patch returns the partitions of a snapshot of changes, each with the other buckets of the whole snapshot.
func patch(whole *pb.SavedPartitions, changes []byte, skipped *unreadable.Items) *pb.SavedPartitions {
	patched := new(pb.SavedPartitions)
	skipped.Add(pb.ReadList(changes, patched).Err())
	var patcher store.Patcher
	for _, p := range patched.Partitions {
		i := slices.IndexFunc(whole.Partitions, func(w *pb.SavedPartition) bool { return w.Partition == p.Partition })
		if i < 0 || p.Copy == nil || p.Partition >= ring.Partitions {
			continue // it was unreadable, or Restore finds it so
		}
		var err error
		p.Copy.Buckets, err = patcher.Patch(int(p.Partition), whole.Partitions[i].Copy.GetBuckets(), p.Copy.Buckets, time.Duration(p.BaseAge))
		skipped.Add(err)
	}
	return patched
}

func (o *Ownership) restore(i int, c *pb.Copy, name string, made clock.Instant) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.losses.blank, i)
	o.table.Restore(i, c, name, made, o.Now())
}

// Needs is partition.Table.Needs.
func (o *Ownership) Needs(name string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.table.Needs(name)
}

// AskOwners is partition.Table.AskOwners.
func (o *Ownership) AskOwners() {
	defer o.moves.Send()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.table.AskOwners(o.Now())
}

// OwnersHaveSaved is partition.Table.OwnersHaveSaved.
func (o *Ownership) OwnersHaveSaved() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.table.OwnersHaveSaved()
}
