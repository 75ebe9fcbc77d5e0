package store

import (
	"sync"

	"github.com/shoal-dev/shoal/internal/clock"
)

// copyBuffers holds the buffers that Changes, CopySaved and applyCopy reuse between calls.
type copyBuffers struct {
	mu      sync.Mutex // locked before a shard's mutex
	writers [partitionsPerShard]copyWriter
	records []record
}

// Changes passes the buckets that changed since the last call to the callback each, as one copy per
// partition. The copy is valid until the callback returns. Changes calls wanted for each changed bucket,
// and discards the change if the result is false. isSaved says whether snapshots need the change. wanted
// must be fast, because a shard is locked.
func (s *Store) Changes(now clock.Instant, wanted func(partition int, isSaved bool) bool, each func(partition int, copy []byte)) {
	c := &s.buffers
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range s.shards {
		if !s.copyChanges(&s.shards[i], int64(now), wanted) {
			continue
		}
		for j := range c.writers {
			if w := &c.writers[j]; len(w.b) > 0 {
				each(j*shardCount+i, w.b)
				w.reset()
			}
		}
	}
}

func (s *Store) copyChanges(sh *shard, now int64, wanted func(partition int, isSaved bool) bool) (hasChanges bool) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if len(sh.changed) == 0 {
		sh.changed = nil // free the slice, which may be large after a flood
		return false
	}
	for _, id := range sh.changed {
		w := &s.buffers.writers[id.Partition()/shardCount]
		e := sh.find(id)
		if e != nil {
			e.spec &^= changedFlag
		}
		isSaved := e == nil || s.specOf(e).isSaved
		if isSaved {
			sh.journal(id.Partition()).add(id, sh)
		}
		if wanted(id.Partition(), isSaved) {
			w.add(s, sh, id, e, now)
		}
	}
	sh.changed = sh.changed[:0]
	return true
}

// Changed returns a channel that is signaled when there are new changes for Changes to report.
func (s *Store) Changed() <-chan struct{} { return s.changed }
