package store

import (
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/unreadable"
)

// This file builds the copies for snapshots: whole copies, and the changes since the last whole
// copy.

// Shards is the number of shards in a Store. Partition p is in shard p % Shards.
const Shards = shardCount

// journal lists the buckets of an owned partition that changed since its last whole snapshot, so that the
// next snapshot can write only those. The zero journal means that the changes are unknown, so that the next
// snapshot must be whole.
type journal struct {
	since clock.Instant
	ids   BucketSet
}

// add records a changed bucket. To bound its memory, the journal resets to the zero value once it
// holds more than about an eighth of its partition's buckets.
func (j *journal) add(id Digest, sh *shard) {
	const minCapacity = 32
	if j.ids == nil {
		return
	}
	j.ids[id] = true
	if len(j.ids) > max(minCapacity, int(sh.used)/partitionsPerShard/8) {
		*j = journal{}
	}
}

func (sh *shard) journal(partition int) *journal { return &sh.journals[partition/shardCount] }

// CopySaved passes a snapshot of every partition in a shard to the callback each. The copy omits
// limits that refill in less than Config.SnapshotMinPeriod, and is valid until the callback
// returns.
func (s *Store) CopySaved(shard int, now clock.Instant, each func(partition int, copy []byte)) {
	c := &s.buffers
	c.mu.Lock()
	defer c.mu.Unlock()
	s.copySaved(shard, now)
	for i := range c.writers {
		w := &c.writers[i]
		each(i*shardCount+shard, w.b)
		w.reset()
	}
}

func (s *Store) copySaved(shard int, now clock.Instant) {
	sh := &s.shards[shard]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	for i := range sh.slots {
		if e := &sh.slots[i]; e.isLive(int64(now)) && s.specOf(e).isSaved && !isShared(e.id) {
			s.buffers.writers[e.id.Partition()/shardCount].add(s, sh, e.id, e, int64(now))
		}
	}
	for partition := shard; partition < partitions; partition += shardCount {
		if s.Owns(partition) {
			*sh.journal(partition) = journal{now, BucketSet{}}
		}
	}
}

// CopyUnsaved returns a copy of the buckets that Changes has reported since the partition's last
// CopySaved, and the time since that call. ok is false if the store didn't own the partition
// throughout, received a copy of it, or saw too many changes.
func (s *Store) CopyUnsaved(partition int, now clock.Instant) (changes []byte, age time.Duration, ok bool) {
	sh := s.shard(partition)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	j := sh.journal(partition)
	var w copyWriter
	for id := range j.ids {
		e := sh.find(id)
		if e != nil && !s.specOf(e).isSaved {
			// The bucket has moved to a limit that snapshots omit. Write it as full, which removes its old
			// state from the snapshot.
			e = nil
		}
		w.add(s, sh, id, e, int64(now))
	}
	return w.b, now.Sub(j.since), j.ids != nil
}

// Patcher combines the results of CopySaved and CopyUnsaved. The zero Patcher is ready for use.
type Patcher struct{ scratch *Store }

// Patch applies changes to a whole copy, and returns the result. age is the time from the whole
// copy to the changes. The result omits unreadable buckets, and the error is an unreadable.Items.
func (p *Patcher) Patch(partition int, whole, changes []byte, age time.Duration) ([]byte, error) {
	if p.scratch == nil {
		p.scratch = New(Config{})
	}
	now := clock.Instant(min(max(0, age), time.Duration(clock.Never/4)))
	var skipped unreadable.Items
	skipped.Add(p.scratch.Replace(partition, whole, true, 0))
	skipped.Add(p.scratch.Replace(partition, changes, false, now))
	defer p.scratch.Replace(partition, nil, true, now) // empty the scratch store for the next call
	return p.scratch.AppendCopy(nil, partition, now), skipped.Err()
}
