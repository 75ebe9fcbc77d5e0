package ownership

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/internal/pb"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/ring"
)

// A snapshot has copies of partitions, each with its history. Any replica may load a snapshot at any time. The
// saved copies take the way of reports: they go to the owner, or with the consent to a claim. The owner compares
// the histories:
//
//	The owner's history contains the copy: the copy is old, and changes nothing.
//	The copy contains all copies restored before: it replaces their buckets, except for changed buckets.
//	In all other buckets the larger consumption stays, as after a split.
//
// With a common storage the owner has the same snapshots. So a replica first asks for the owner's history.

// Groups is the number of groups of partitions. A snapshot has one group. store.Shards is a multiple of
// Groups.
const Groups = 16

// savedCopy is a copy of a partition from a snapshot.
type savedCopy struct {
	snapshot
	time int64  // when the copy was made; negative before the start of the process
	name string // of the snapshot; empty if another replica has loaded the snapshot
}

// Unsaved returns the groups with changes since their last AppendSnapshot.
func (o *Ownership) Unsaved() (groups []int) {
	o.lock()
	defer o.mu.Unlock()
	o.collectChanges(o.Now())
	o.copies.Send()
	for group, unsaved := range o.unsaved {
		if unsaved {
			groups = append(groups, group)
		}
	}
	return groups
}

// Changed returns a channel that receives when Unsaved has a group again. Only a replica that calls Run has
// the channel; a standalone replica has store.Store.Changed.
func (o *Ownership) Changed() <-chan struct{} { return o.saves }

// SaveAgain marks a group as changed, because its snapshot was not saved.
func (o *Ownership) SaveAgain(group int) {
	o.lock()
	defer o.mu.Unlock()
	o.markUnsaved(group)
}

func (o *Ownership) markUnsaved(partition int) {
	o.unsaved[partition%Groups] = true
	o.saves.Send()
}

// AppendSnapshot appends copies of a group to b, for Restore. The snapshot has all partitions whose latest
// buckets may be here, and all buckets of lasting limits.
func (o *Ownership) AppendSnapshot(b []byte, group int) []byte {
	o.lock()
	o.unsaved[group] = false
	o.mu.Unlock()
	for shard := group; shard < store.Shards; shard += Groups {
		b = o.appendShard(b, shard)
	}
	return b
}

// appendShard locks o.mu for few partitions, because a request may wait for the lock.
func (o *Ownership) appendShard(b []byte, shard int) []byte {
	o.lock()
	defer o.mu.Unlock()
	now := o.Now()
	o.Store.CopyLasting(shard, now, func(i int, copy []byte) {
		p := &o.partitions[i]
		if p.handoff.State() == handoff.None {
			return
		}
		if p.handoff.State() == handoff.Owned && p.standby.replica == 0 {
			p.position.seq++ // otherwise the copies for the standby count the changes
		}
		saved := &pb.SavedPartition{Partition: uint32(i), Copy: encodeCopy(&snapshot{position: p.position, past: p.past, buckets: copy})}
		b = pb.Append(b, &pb.SavedPartitions{Partitions: []*pb.SavedPartition{saved}})
	})
	return b
}

// Restore brings the buckets of a snapshot to their owners. Of two snapshots of one replica, restore the
// later first.
func (o *Ownership) Restore(name string, copies []byte, age time.Duration) error {
	defer o.moves.Send()
	var saved pb.SavedPartitions
	if err := proto.Unmarshal(copies, &saved); err != nil {
		return fmt.Errorf("ownership: %w", err)
	}
	made := o.Now() - int64(age)
	for _, p := range saved.Partitions {
		if p.Partition >= ring.Partitions {
			return fmt.Errorf("ownership: there is no partition %d", p.Partition)
		}
		o.restore(int(p.Partition), savedCopy{decodeCopy(p.Copy), made, name})
	}
	return nil
}

func (o *Ownership) restore(i int, c savedCopy) {
	o.lock()
	defer o.mu.Unlock()
	o.update(i, o.Now(), func(p *partition, b buckets) {
		if p.keepSaved(c); p.handoff.State() == handoff.Owned {
			p.restoreSaved(b)
		}
	})
}

// Needs reports whether a snapshot has a copy that the owner may lack, and that no later snapshot contains.
func (o *Ownership) Needs(name string) bool {
	o.lock()
	defer o.mu.Unlock()
	for i := range o.partitions {
		if slices.ContainsFunc(o.partitions[i].saved, func(c savedCopy) bool { return c.name == name }) {
			return true
		}
	}
	return false
}

// warnOfLoss logs the first copy that was not restored in full. o.mu is held.
func (o *Ownership) warnOfLoss(err error) {
	if !o.warned {
		o.warned = true
		o.Go("logging", func() {
			o.Log.Warn("not all buckets of the snapshots are restored, so some limits start with full buckets", "error", err)
		})
	}
}

// keepSaved keeps copies for the owner. A copy is dropped if a later copy has all its changes.
func (p *partition) keepSaved(copies ...savedCopy) {
	for _, c := range copies {
		if !p.savedHistory().contains(c.position) {
			p.saved = append(p.savedBeyond(c.history()), c)
		}
	}
}

// savedHistory returns all that the saved copies contain.
func (p *partition) savedHistory() (h history) {
	for _, c := range p.saved {
		h = append(h, c.history()...)
	}
	return h
}

// savedBeyond returns the saved copies that a history lacks.
func (p *partition) savedBeyond(h history) (lacking []savedCopy) {
	for _, c := range p.saved {
		if !h.contains(c.position) {
			lacking = append(lacking, c)
		}
	}
	return lacking
}

// restoreSaved adds the saved copies to the owner's buckets.
func (p *partition) restoreSaved(b buckets) {
	for _, c := range p.savedBeyond(p.history()) {
		b.restore(&c, len(p.past) > 0 && c.history().contains(p.past...))
		p.learn(c.history())
		p.nextPosition(b.now())
	}
	p.saved = nil
}

// beginLife begins a life after a claim. If no member had a copy, the buckets have only the own notes so far.
// No snapshot has these charges, so they count on top of the saved copies.
func (p *partition) beginLife(b buckets) {
	last := p.position
	p.position.life = handoff.Version{Counter: p.handoff.Version().Counter, Incarnation: p.self}
	if last != (position{}) {
		p.learn(history{last})
		return
	}
	if len(p.saved) == 0 || p.notes.size == 0 {
		return
	}
	_ = b.replace(nil, true) // an empty copy is never malformed
	p.restoreSaved(b)
	for _, n := range p.notes.all {
		n.chargeTo(b, noCharge)
	}
}
