package store

import (
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/unreadable"
)

// This file has the copies for snapshots: whole ones, and the changes since the last whole one.

// Shards is the number of parts of a Store. Partitions with the same remainder modulo Shards are in
// the same part.
const Shards = shardCount

// journal has the buckets of saved limits that have changed in an owned partition since its last
// CopySaved. Its zero value says that they aren't known.
type journal struct {
	since clock.Instant
	ids   BucketSet
}

// add adds a bucket. A journal gives up when it has an eighth of its partition's buckets, which
// bounds its memory.
func (j *journal) add(id Digest, sh *shard) {
	const least = 32
	if j.ids == nil {
		return
	}
	if j.ids[id] = true; len(j.ids) > max(least, int(sh.used)/perShard/8) {
		*j = journal{}
	}
}

func (sh *shard) journal(partition int) *journal { return &sh.journals[partition/shardCount] }

// CopySaved calls each for every partition of a shard. The copy has all buckets of saved limits,
// and is valid until each returns.
func (s *Store) CopySaved(shard int, now clock.Instant, each func(partition int, copy []byte)) {
	c := &s.copies
	c.mu.Lock()
	defer c.mu.Unlock()
	s.copySaved(shard, now)
	for i := range c.copies {
		w := &c.copies[i]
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
			s.copies.copies[e.id.Partition()/shardCount].add(s, sh, e.id, e, int64(now))
		}
	}
	for partition := shard; partition < partitions; partition += shardCount {
		if s.Owns(partition) {
			*sh.journal(partition) = journal{now, BucketSet{}}
		}
	}
}

// CopyUnsaved returns a copy of the buckets that Changes has reported since the partition's last
// CopySaved, and the age of that. ok is false if the partition hasn't been owned all the time, has
// got a copy, or has too many changes.
func (s *Store) CopyUnsaved(partition int, now clock.Instant) (changes []byte, age time.Duration, ok bool) {
	sh := s.shard(partition)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	j := sh.journal(partition)
	var w copyWriter
	for id := range j.ids {
		e := sh.find(id)
		if e != nil && !s.specOf(e).isSaved { // its limit has become shorter
			e = nil
		}
		w.add(s, sh, id, e, int64(now))
	}
	return w.b, now.Sub(j.since), j.ids != nil
}

// Patcher unites the results of CopySaved and CopyUnsaved. The zero Patcher is ready for use.
type Patcher struct{ scratch *Store }

// Patch returns the copy that CopySaved would have made in place of CopyUnsaved. It lacks the
// unreadable buckets, and the error is an unreadable.Items.
func (p *Patcher) Patch(partition int, whole, changes []byte, age time.Duration) ([]byte, error) {
	if p.scratch == nil {
		p.scratch = New(Config{})
	}
	now := clock.Instant(min(max(0, age), time.Duration(clock.Never/4)))
	var skipped unreadable.Items
	skipped.Add(p.scratch.Replace(partition, whole, true, 0))
	skipped.Add(p.scratch.Replace(partition, changes, false, now))
	defer p.scratch.Replace(partition, nil, true, now) // so that it holds only one partition
	return p.scratch.AppendCopy(nil, partition, now), skipped.Err()
}
