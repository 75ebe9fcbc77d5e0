package slots

import (
	"context"
	"slices"
	"sync"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
)

// maxQueue bounds the waiting callers of each key on a replica.
const maxQueue = 10_000

// A caller is a request that waits for the owner's answer or, in key.queue, for a free slot.
// Table.mu guards all fields except done.
type caller struct {
	// wantsSlot is false if the caller only sends this replica's counts to the owner, as after a
	// release.
	wantsSlot bool
	askedAt   clock.Instant // when the caller arrived
	// limit returns the current concurrency limit. It is set only for callers in key.queue.
	limit          func() int64
	stoppedWaiting bool // the caller no longer waits
	answered       bool
	granted        bool
	remaining      int64
	done           chan struct{} // closed when the owner answers, or a queued caller gets its slot
}

// isObsolete reports whether the owner needn't be asked for this caller any more.
func (c *caller) isObsolete(now clock.Instant) bool {
	if c.wantsSlot {
		return c.stoppedWaiting
	}
	return now.Sub(c.askedAt) > renewalInterval // the periodic renewals take over from here
}

// Acquire asks the owner of a key for one of limit slots. Acquire doesn't wait until a slot
// becomes free. If answered is false, the owner has not answered before ctx ended or within
// Config.Timeout. Only in the second case may the caller use AcquireShare.
// remaining is the number of slots that are still free.
//
// release is never nil, and may be called more than once. release waits until the owner
// knows that the slot is free, but not longer than Config.Timeout.
func (t *Table) Acquire(ctx context.Context, d store.Digest, limit int64) (granted bool, remaining int64, release func(), answered bool) {
	t.mu.Lock()
	k := t.getOrAddKey(d)
	k.limit = limit
	c := t.syncCounts(k, true)
	t.mu.Unlock()
	if !t.awaitAnswer(ctx, c) {
		return false, 0, func() {}, false
	}
	if !c.granted {
		return false, c.remaining, func() {}, true
	}
	return true, c.remaining, t.releaseOnce(k), true
}

// Wait waits for one of limit() slots. Callers of all replicas get slots in the order of their
// calls. limit is called again each second, under a lock. The errors are bucket.ErrQueueFull and
// the cause of ctx. remaining and release are the same as for Acquire.
func (t *Table) Wait(ctx context.Context, d store.Digest, limit func() int64) (remaining int64, release func(), err error) {
	k, c, err := t.joinQueue(d, limit)
	if err != nil {
		return 0, func() {}, err
	}
	select {
	case <-c.done:
	case <-ctx.Done():
		if t.leaveQueue(k, c) {
			return 0, func() {}, context.Cause(ctx)
		}
	}
	return c.remaining, t.releaseOnce(k), nil
}

// Enqueue is like Wait, but returns at once. granted is closed when the caller has a slot, which it
// never gets if the queue was full. Call leave exactly once, to leave the queue or free the slot.
// leave doesn't wait for the owner.
func (t *Table) Enqueue(d store.Digest, limit func() int64) (granted <-chan struct{}, leave func()) {
	k, c, err := t.joinQueue(d, limit)
	if err != nil {
		return nil, func() {}
	}
	return c.done, func() {
		if !t.leaveQueue(k, c) {
			t.freeSlot(k)
		}
	}
}

// joinQueue adds a caller to the queue of a key. The error is bucket.ErrQueueFull.
func (t *Table) joinQueue(d store.Digest, limit func() int64) (*key, *caller, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	k := t.getOrAddKey(d)
	if len(k.queue) >= maxQueue {
		return nil, nil, bucket.ErrQueueFull
	}
	c := &caller{wantsSlot: true, askedAt: t.Now(), limit: limit, done: make(chan struct{})}
	k.queue = append(k.queue, c)
	t.syncCounts(k, false)
	return k, c, nil
}

// leaveQueue removes c from the queue. It returns false if c was already granted a slot.
func (t *Table) leaveQueue(k *key, c *caller) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.granted {
		return false
	}
	i := slices.Index(k.queue, c)
	k.queue = slices.Delete(k.queue, i, i+1)
	t.syncCounts(k, false)
	return true
}

// AcquireShare takes a slot without asking the owner, if fewer than share requests of the key are
// running on this replica. The owner learns of the request when this replica next sends its counts.
func (t *Table) AcquireShare(d store.Digest, share int64) (granted bool, remaining int64, release func()) {
	if share == 0 {
		return false, 0, func() {} // don't add the key: after Close, nothing would delete it
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	k := t.getOrAddKey(d)
	if k.running >= share {
		return false, 0, func() {}
	}
	k.running++
	return true, share - k.running, t.releaseOnce(k)
}

// releaseOnce returns a function that frees one slot of k, and waits until the owner knows. Only its
// first call has an effect.
func (t *Table) releaseOnce(k *key) func() {
	return sync.OnceFunc(func() {
		if c := t.freeSlot(k); c != nil {
			t.awaitAnswer(context.Background(), c)
		}
	})
}

// freeSlot frees one slot of k. It returns the caller that receives the owner's answer, or nil if
// the replica has stopped.
func (t *Table) freeSlot(k *key) *caller {
	t.mu.Lock()
	defer t.mu.Unlock()
	k.running--
	if t.hasStopped() { // send nothing; our counts will expire at the owner
		if k.running == 0 { // delete the key here, since renew no longer runs
			delete(t.keys[k.digest.Partition()], k.digest)
		}
		return nil
	}
	return t.syncCounts(k, false)
}

// awaitAnswer waits for the owner's answer to c. It returns false if ctx ends or Config.Timeout
// passes first.
func (t *Table) awaitAnswer(ctx context.Context, c *caller) (answered bool) {
	select {
	case <-c.done: // already answered, as when this replica is the owner
	default:
		ctx, cancel := t.Lag.WithTimeout(ctx, t.Timeout)
		idle.Wait(ctx, c.done)
		cancel()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	c.stoppedWaiting = true
	return c.answered
}
