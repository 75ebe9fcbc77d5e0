package ownership

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/internal/pb"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/ring"
)

// This file has what package snapshots needs. A snapshot has copies of partitions, each with its
// history. Any replica may load a snapshot at any time, and its copies become strays.

// Groups is the number of groups of partitions. A snapshot has one group. store.Shards is a multiple of
// Groups.
const Groups = 16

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

// Changed returns a channel that receives when Unsaved has a group again. Only a replica that calls Run has
// the channel; a standalone replica has store.Store.Changed.
func (o *Ownership) Changed() <-chan struct{} { return o.saves }

// Unsaved returns the groups with changes since their last AppendSnapshot.
func (o *Ownership) Unsaved() (groups []int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.noteAdmissions()
	o.collectChanges(o.Now())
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
	o.mu.Lock()
	g := &o.groups[group]
	g.isUnsaved, g.written = false, g.arrived
	o.mu.Unlock()
	for shard := group; shard < store.Shards; shard += Groups {
		b = o.appendShard(b, shard)
	}
	return b
}

// appendShard locks o.mu for few partitions, because a transfer or a copy may wait for the lock.
func (o *Ownership) appendShard(b []byte, shard int) []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	var saved pb.SavedPartitions
	add := func(i int, l lineage, buckets []byte) {
		c := encodeCopy(&bucketCopy{lineage: l, buckets: slices.Clone(buckets)})
		saved.Partitions = append(saved.Partitions, &pb.SavedPartition{Partition: uint32(i), Copy: c})
	}
	o.Store.CopySaved(shard, o.Now(), func(i int, buckets []byte) {
		p := &o.partitions[i]
		if p.isOwned() && p.standby.replica == 0 {
			p.position.seq++ // otherwise the copies for the standby count the changes
		}
		isResponsible := p.isOwned() || p.custody.state != confirmed
		if isResponsible && !p.isBlank() && !p.incomplete {
			add(i, p.lineage, buckets)
		}
		for _, s := range p.strays {
			if s.snapshot == "" {
				add(i, s.lineage, s.buckets)
			}
		}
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

// Restore brings the buckets of a snapshot to their owners. Of two snapshots of one replica, restore the
// later first. A negative age says that the wall clock has gone backwards. Then no token comes back, and
// calendar windows end when the present clock says. Unreadable items are skipped; the error says that
// no partition is left.
func (o *Ownership) Restore(name string, copies []byte, age time.Duration) error {
	defer o.moves.Send()
	var saved pb.SavedPartitions
	skipped := pb.ReadList(copies, &saved)
	if skipped.Count > 0 && len(saved.Partitions) == 0 {
		return fmt.Errorf("ownership: %w", skipped.Cause)
	}
	made := o.Now().Add(-max(0, age))
	for _, p := range saved.Partitions {
		if p.Partition >= ring.Partitions {
			skipped.Add(fmt.Errorf("there is no partition %d", p.Partition))
			continue
		}
		s := stray{bucketCopy: decodeCopy(p.Copy), time: made, snapshot: name}
		if age < 0 {
			var err error
			s.buckets, err = o.Store.Realigned(int(p.Partition), s.buckets, -age, made)
			skipped.Add(err)
		}
		o.restore(int(p.Partition), s)
	}
	return o.skipUnreadable(skipped.Err())
}

func (o *Ownership) restore(i int, s stray) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.losses.blank, i)
	o.update(i, o.Now(), func(p *partition, b buckets) {
		p.keepStrays(s)
		if p.isOwned() {
			p.mergeStrays(b)
		}
	})
}

// Needs reports whether a snapshot has a copy that the owner may lack, and that no later snapshot contains.
func (o *Ownership) Needs(name string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for i := range o.partitions {
		if slices.ContainsFunc(o.partitions[i].strays, func(s stray) bool { return s.snapshot == name }) {
			return true
		}
	}
	return false
}

// AskOwners asks the other owners until they have saved all buckets that they got from elsewhere.
// OwnersHaveSaved has the result.
func (o *Ownership) AskOwners() {
	defer o.moves.Send()
	o.mu.Lock()
	defer o.mu.Unlock()
	now := o.Now()
	for i := range o.partitions {
		if o.partitions[i].isOwned() {
			continue
		}
		o.update(i, now, func(p *partition, _ buckets) {
			if p.custody.state == confirmed {
				p.custody.state = unsafe
			}
			p.custody.awaitsSafety = true
			p.timing.startAsking(now)
		})
	}
}

// OwnersHaveSaved reports whether all owners have saved what they got from elsewhere: this replica by now, and the
// others since AskOwners. Each may have a storage of its own.
func (o *Ownership) OwnersHaveSaved() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for i := range o.partitions {
		p := &o.partitions[i]
		isUnsavedHere := p.isOwned() && !o.groups[i%Groups].hasSavedArrivals()
		if isUnsavedHere || p.custody.awaitsSafety {
			return false
		}
	}
	return true
}
