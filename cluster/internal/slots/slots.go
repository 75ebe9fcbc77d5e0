// Package slots counts the requests that run under concurrency limits, such as "2
// concurrent", over all replicas. Callers can wait for their turn.
//
//	granted, remaining, release, answered := table.Acquire(ctx, digest, 2)
//	if granted {
//		defer release()
//	}
//
//	remaining, release, err := table.Wait(ctx, digest, limit)
//	defer release()
//
// A slot is the permission for one request to run. The owner of a key grants slots. Each
// replica sends its usage of the key to the owner after each change, and again each second: the
// numbers of running and waiting requests, and the time of the first waiting call. The owner
// forgets a replica after 3 s without a message. So a crashed replica blocks neither slots nor the
// queue.
//
// Each replica keeps the queue of its own callers, and the owner compares the first callers of all
// replicas. So the order survives the owner: usages travel with the ownership of a partition, and
// after a crash each replica sends its usage to the next owner.
//
//	event at the owner          next message
//	a usage arrives             the answer, with slots for this replica
//	a slot is free for another  a second answer to the last usage of that replica, repeated until it arrives
//
// A usage has all numbers, and not the change. So a repeated message does no harm. The owner
// ignores a usage after a later usage. A replica ignores an answer after a later usage, also if the
// later usage went to another owner. So late messages and moves of the ownership never use a slot
// twice. For each key one call at most is under way. Requests during a call share the next call.
package slots

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/lag"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/ring"
)

const (
	renewal  = time.Second // the interval at which all numbers are repeated
	lifetime = 3 * renewal // of a usage: the owner forgets a replica after this time
	// maxUsages is the largest number of keys in one call.
	maxUsages = 1024
)

// Config connects a Table with its replica. All fields but Stopped and Lag are required.
type Config struct {
	Self replica.Incarnation
	// Owned reports whether this replica owns the partition now. The Table calls Owned under
	// the lock that Append and Merge take. So Owned must not wait for a caller of Append or
	// Merge.
	Owned func(partition int) bool
	// Owner returns the replica to ask about a partition, or 0.
	Owner func(partition int) replica.Incarnation
	// Redirect notes that the replica returned by Owner is not the owner. The replica has
	// named another replica, or 0.
	Redirect func(partition int, owner replica.Incarnation)
	// Call gives the payload to HandleCall of another replica, once or twice, and returns the
	// answer. Call fails after some time, and at once for Self and for an unknown replica.
	Call func(to replica.Incarnation, kind uint8, payload []byte) ([]byte, error)
	// Now returns the present time.
	Now func() clock.Instant
	// Go starts a goroutine, unless Stopped is closed.
	Go func(name string, f func())
	// Stopped is closed when the replica can't call others any more. It may be nil.
	Stopped <-chan struct{}
	// Timeout is the longest time that Acquire or a release waits for the owner.
	Timeout time.Duration
	// Lag stretches Timeout, and the lifetime of usages.
	Lag *lag.Monitor
}

// Table has the running and waiting requests of this replica, and as owner the numbers of all
// replicas. All methods are safe for concurrent use.
type Table struct {
	Config
	wake idle.Signal // after a key was added

	mu     sync.Mutex
	keys   [ring.Partitions]map[store.Digest]*key
	number uint64 // of the last usage
	census census
}

// key is the state of one key. Table.mu guards all fields.
type key struct {
	digest  store.Digest
	limit   int64
	running int64     // requests that run on this replica
	queue   []*caller // callers that wait for a slot, in the order of their calls
	usages  []usage   // for the time as owner: the last usage of each replica

	callers  []*caller     // for the next call
	asking   []*caller     // for the call that is under way
	inFlight usage         // of the call that is under way, or zero
	number   uint64        // of the last usage that this replica made
	granted  int64         // slots that were accepted after that usage
	expire   clock.Instant // until then the owner may count requests of this replica
}

// isAsking reports whether a call about the key is under way.
func (k *key) isAsking() bool { return k.inFlight.Number != 0 }

// hasCall reports whether a call about the key is under way, or follows soon.
func (k *key) hasCall() bool { return k.isAsking() || len(k.callers) > 0 }

// concernsOwner reports whether the owner counts requests of this replica, or has to.
func (k *key) concernsOwner(now clock.Instant) bool {
	return k.running > 0 || len(k.queue) > 0 || k.expire > now
}

// New returns an empty Table.
func New(c Config) *Table { return &Table{Config: c, wake: idle.NewSignal()} }

func (t *Table) hasStopped() bool {
	select {
	case <-t.Stopped:
		return true
	default:
		return false
	}
}

// Run repeats the numbers of this replica each second, until ctx is done. Run sleeps while
// the table is empty.
func (t *Table) Run(ctx context.Context) {
	idle.Repeat(ctx, t.wake, func() time.Duration { return t.renew(t.Now()) })
}

// renew tells the owners how many requests run and wait here, grants the slots of silent
// replicas to others, and deletes unused keys. The result is the time until the next call, or 0
// if the table is empty.
func (t *Table) renew(now clock.Instant) (pause time.Duration) {
	calls := map[replica.Incarnation][]*key{}
	next := clock.Never
	for p := range t.keys {
		due, again := t.due(p, now)
		next = min(next, again)
		if len(due) > 0 {
			to := t.Owner(p)
			calls[to] = append(calls[to], due...)
		}
	}
	for to, keys := range calls {
		for part := range slices.Chunk(keys, maxUsages) {
			t.Go("slots", func() { t.sendRenewal(to, part) })
		}
	}
	if next == clock.Never {
		return 0
	}
	return next.Sub(now)
}

// sendRenewal sends prepared usages, and follows the keys that have moved. Otherwise each move
// would cost a renewal, and after two in a row the owner would forget the running requests.
func (t *Table) sendRenewal(to replica.Incarnation, keys []*key) {
	t.send(to, keys)
	moved := map[replica.Incarnation][]*key{}
	for _, k := range keys {
		owner := t.Owner(k.digest.Partition())
		if owner != to && t.prepareAgain(k) {
			moved[owner] = append(moved[owner], k)
		}
	}
	for owner, keys := range moved {
		t.Go("slots", func() { t.send(owner, keys) })
	}
}

// prepareAgain prepares another call about a key, and reports whether one is needed.
func (t *Table) prepareAgain(k *key) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.Now()
	if k.hasCall() || !k.concernsOwner(now) {
		return false
	}
	t.prepare(k, now)
	return true
}

// due deletes the unused keys of a partition, and prepares calls about all keys that the owner
// must hear about. again is the time of the next call.
func (t *Table) due(partition int, now clock.Instant) (due []*key, again clock.Instant) {
	t.mu.Lock()
	defer t.mu.Unlock()
	owned := t.decides(partition)
	again = clock.Never
	for d, k := range t.keys[partition] {
		if owned {
			t.grant(k, 0, now)
		}
		k.usages = slices.DeleteFunc(k.usages, func(u usage) bool { return u.Expire <= now || u.Replica == t.Self })
		switch {
		case k.hasCall():
		case !k.concernsOwner(now) && len(k.usages) == 0:
			delete(t.keys[partition], d)
			continue
		case k.concernsOwner(now) && !owned:
			t.prepare(k, now)
			due = append(due, k)
		}
		again = min(again, now.Add(renewal))
		if owned {
			again = min(again, k.nextExpiry())
		}
	}
	return due, again
}

// nextExpiry returns the time at which the slots or the place in the queue of a silent replica
// become free.
func (k *key) nextExpiry() clock.Instant {
	next := clock.Never
	for _, u := range k.usages {
		if u.Running+u.Waiting > 0 {
			next = min(next, u.Expire)
		}
	}
	return next
}

// key returns the state of a key. t.mu is held.
func (t *Table) key(d store.Digest) *key {
	keys := t.keys[d.Partition()]
	if keys == nil {
		keys = map[store.Digest]*key{}
		t.keys[d.Partition()] = keys
	}
	k := keys[d]
	if k == nil {
		k = &key{digest: d}
		keys[d] = k
		t.wake.Send()
	}
	return k
}
