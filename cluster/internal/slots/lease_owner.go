package slots

import (
	"context"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/ring"
)

// The owner forwards each change of a lease to the partition's standby, and sends all leases of the partition
// to a new standby. When a partition is handed over, its leases go with it. After a crash, the next owner asks
// every member for its consent to take the partition over, and each member sends the leases that it has along
// with its consent. So the new owner gets the standby's copy, even if it wasn't the standby itself.

const (
	// placementInterval is how often a replica checks whether a partition has a new standby that needs its
	// leases, and whether it keeps leases that it no longer needs. After a partition has moved, its leases may
	// have no copy for that long.
	placementInterval = 100 * time.Millisecond
	// copyRetryDelay is the pause after a failed call to a standby.
	copyRetryDelay = time.Second
	// strayTTL is how long a replica keeps the leases of a partition for which it is no longer the owner or the
	// standby. Nobody tells the replica when these stray leases end. If it kept them, it would send them to the
	// next owner after a crash, and ended leases would take slots again.
	strayTTL = 3 * time.Second
	// endedTTL is the least time for which an ended lease is remembered, so that neither a late renewal
	// nor a stray copy brings it back.
	endedTTL = 10 * time.Second
	// copyInterval is the least time between two batches for a standby. If no batch was sent in that time, a
	// change is sent at once.
	copyInterval = 100 * time.Millisecond
	// expiryInterval is the least time between two searches for lapsed leases in the background.
	expiryInterval = 10 * time.Millisecond
)

// leases is a Table's state of leases. Table.mu guards it.
type leases struct {
	leaseSet             // of the partitions that this replica owns, and copies for others
	wake     idle.Signal // wakes RunLeases when another lease is the first to expire

	placements    [ring.Partitions]placement
	nextPlacement clock.Instant
	// outboxes has the copies that wait for the next call to each standby. A standby has an entry,
	// which may be empty, exactly while a goroutine runs sendCopies for it.
	outboxes map[replica.Incarnation][]lease

	unconfirmed int   // the sum over key.unconfirmed of all keys
	lapsed      int64 // leases that have lapsed while this replica was their owner
}

// placement tracks the copying of one partition's leases: on the owner, which standby has them, and on other
// replicas, when to drop them.
type placement struct {
	copiedTo   replica.Incarnation // the standby to which this owner has sent all leases, or 0
	strayUntil clock.Instant       // when this replica drops the leases, or 0 if they belong here
}

// LapsedLeases returns the number of leases that have lapsed while this replica was their owner.
func (t *Table) LapsedLeases() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.leases.lapsed
}

// recordChanges stores the changes that a replica has made to the leases of one key, and sends them
// on to the standby. It returns false if one of them didn't fit. t.mu is held.
func (t *Table) recordChanges(changes []lease, now clock.Instant) (allFit bool) {
	allFit = true
	for _, l := range changes {
		l.Revivals = t.revivalsAfterChange(l.leaseID)
		if t.mergeLease(l, newLeaseFactor, now) {
			t.copyToStandby(l.Digest.Partition(), l)
		} else {
			allFit = false
		}
	}
	return allFit
}

// revivalsAfterChange returns the value of lease.Revivals for an incoming change. The replica that made the
// change doesn't know whether the lease was reset, so the owner fills the field in. After a reset the value
// is one higher, which makes the change supersede the reset. t.mu is held.
func (t *Table) revivalsAfterChange(id leaseID) uint32 {
	switch stored := t.leases.find(id); {
	case stored == nil:
		return 0
	case stored.ByReset:
		return stored.Revivals + 1
	default:
		return stored.Revivals
	}
}

// resetLeases ends the leases of a key until their next renewal. It marks them as ended instead of deleting
// them, or merging an older copy would bring them back. t.mu is held.
func (t *Table) resetLeases(d store.Digest, now clock.Instant) {
	for _, l := range t.leases.runningLeases(d) {
		l.Ended, l.ByReset = true, true
		t.mergeLease(l, newLeaseFactor, now)
		t.copyToStandby(d.Partition(), l)
	}
}

// mergeCopies stores leases that an owner has accepted before. t.mu is held.
func (t *Table) mergeCopies(copies []lease, now clock.Instant) {
	for _, l := range shiftLeases(copies, now) {
		t.mergeLease(l, copiedLeaseFactor, now)
		t.leases.placements[l.Digest.Partition()].strayUntil = 0
	}
}

// mergeLease stores a state of a lease, unless the stored one supersedes it. It returns false if the lease
// would take a slot, but its rule already has as many leases as factor allows; see lease_room.go. t.mu is
// held.
func (t *Table) mergeLease(l lease, factor roomFactor, now clock.Instant) (fits bool) {
	set := &t.leases.leaseSet
	if l.Ended {
		l.Expire = t.forgetEndAt(l, now)
	}
	stored := set.find(l.leaseID)
	isRunning := stored != nil && !stored.Ended
	switch {
	case stored != nil && !l.supersedes(stored.lease):
		return true
	case l.Ended && !t.hasRoom(&set.ended, l, newLeaseFactor): // free the slot, but don't remember the end
		if stored != nil {
			set.remove(stored)
		}
		return true
	case !l.Ended && !isRunning && !t.hasRoom(&set.running, l, factor):
		return false
	case stored != nil:
		set.update(stored, l)
	default:
		set.add(l)
	}
	if set.firstToExpire().leaseID == l.leaseID {
		t.leases.wake.Send()
	}
	return true
}

// forgetEndAt returns the time until which an ended lease is remembered. A replica that is cut off misses the
// end, and its copy could bring the lease back at any time until the lease would have lapsed. So the end is
// remembered for that long, which can be an hour. But once MaxLeases/2 ends are stored, further ends are kept
// only for endedTTL. Otherwise the ends of long leases would use up the room, and new ends couldn't be
// remembered at all. t.mu is held.
func (t *Table) forgetEndAt(l lease, now clock.Instant) clock.Instant {
	if t.leases.ended.total >= t.MaxLeases/2 {
		return now.Add(endedTTL)
	}
	return max(l.Expire, now.Add(endedTTL))
}

// leasesOf returns the leases of a partition. t.mu is held.
func (t *Table) leasesOf(partition int) (all []lease) {
	for _, stored := range t.leases.inPartition(partition) {
		all = append(all, stored.lease)
	}
	return all
}

// RunLeases removes lapsed leases, copies leases to new standbys, and drops the copies that this replica no
// longer needs, until ctx is done. It sleeps while the table has no leases.
func (t *Table) RunLeases(ctx context.Context) {
	for idle.Wait(ctx, t.leases.wake) {
		for pause := t.maintainLeases(); pause > 0 && idle.WaitAtMost(ctx, t.leases.wake, pause); {
			pause = t.maintainLeases()
		}
	}
}

// maintainLeases does one round of RunLeases. It returns the delay until the next round, or 0 if no lease is
// left.
func (t *Table) maintainLeases() (pause time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.Now()
	t.expireLeases(now)
	if t.leases.nextPlacement <= now {
		t.leases.nextPlacement = now.Add(placementInterval)
		for partition := range ring.Partitions {
			t.placeLeases(partition, now)
		}
	}
	first := t.leases.firstToExpire()
	if first == nil {
		return 0
	}
	return max(expiryInterval, min(first.Expire, t.leases.nextPlacement).Sub(now))
}

// expireLeases removes the leases whose time is over, and grants their slots to waiting callers.
// t.mu is held.
func (t *Table) expireLeases(now clock.Instant) {
	for l := t.leases.firstToExpire(); l != nil && l.Expire <= now; l = t.leases.firstToExpire() {
		t.leases.remove(l)
		partition := l.Digest.Partition()
		if l.Ended || !t.canGrant(partition) {
			continue
		}
		t.leases.lapsed++
		if k := t.keys[partition][l.Digest]; k != nil {
			t.grantToWaiters(k, 0, now)
		}
	}
}

// placeLeases sends the leases of a partition to a new standby, or drops them if they don't belong on
// this replica. t.mu is held.
func (t *Table) placeLeases(partition int, now clock.Instant) {
	p, all := &t.leases.placements[partition], t.leases.inPartition(partition)
	switch {
	case len(all) == 0:
		*p = placement{}
	case t.Owned(partition):
		p.strayUntil = 0
		t.copyToStandby(partition)
	case t.KeepsCopy(partition):
		*p = placement{}
	case p.strayUntil == 0:
		*p = placement{strayUntil: now.Add(strayTTL)}
	case p.strayUntil <= now:
		for _, stored := range all {
			t.leases.remove(stored)
		}
	}
}

// copyToStandby sends changed leases to the standby of a partition that this replica owns. If the
// standby is new, it gets the partition's other leases too. t.mu is held.
func (t *Table) copyToStandby(partition int, changes ...lease) {
	if !t.Owned(partition) {
		return
	}
	p, standby := &t.leases.placements[partition], t.Standby(partition)
	if standby != p.copiedTo {
		p.copiedTo, changes = standby, append(t.leasesOf(partition), changes...)
	}
	if standby == 0 || standby == t.Self || len(changes) == 0 {
		return
	}
	outbox, isSending := t.leases.outboxes[standby]
	t.leases.outboxes[standby] = append(outbox, changes...)
	if !isSending {
		t.Go("slots", func() { t.sendCopies(standby) })
	}
}

// sendCopies sends the outbox of a standby until it stays empty.
func (t *Table) sendCopies(standby replica.Incarnation) {
	for copies := t.takeOutbox(standby); len(copies) > 0; copies = t.takeOutbox(standby) {
		if t.deliverCopies(standby, copies) {
			t.sleep(copyInterval)
			continue
		}
		// Pause before forgetStandby, which makes the next change send all leases of its partition. If calls to
		// the standby fail at once, then without the pause every single change would put all those leases into
		// the outbox again.
		t.sleep(copyRetryDelay)
		t.forgetStandby(standby)
	}
}

func (t *Table) deliverCopies(standby replica.Incarnation, copies []lease) (ok bool) {
	for part := range slices.Chunk(copies, maxKeysPerCall) {
		if _, err := t.Call(standby, LeaseCopiesKind, appendLeases(nil, shiftLeases(part, -t.Now()))); err != nil {
			return false
		}
	}
	return true
}

// takeOutbox empties the outbox of a standby, and returns its copies.
func (t *Table) takeOutbox(standby replica.Incarnation) []lease {
	t.mu.Lock()
	defer t.mu.Unlock()
	copies := t.leases.outboxes[standby]
	if len(copies) == 0 || t.hasStopped() {
		delete(t.leases.outboxes, standby)
		return nil
	}
	t.leases.outboxes[standby] = nil
	return copies
}

// forgetStandby records that a standby may have missed copies, so that it gets all leases again.
func (t *Table) forgetStandby(standby replica.Incarnation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range t.leases.placements {
		if p := &t.leases.placements[i]; p.copiedTo == standby {
			p.copiedTo = 0
		}
	}
}

// sleep waits for d, or until the replica stops.
func (t *Table) sleep(d time.Duration) { idle.WaitAtMost(context.Background(), t.Stopped, d) }

// receiveCopies stores the leases that an owner has sent to this replica as its standby.
func (t *Table) receiveCopies(payload []byte) error {
	list, err := decodeReadableList(payload)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mergeCopies(list.leases, t.Now())
	return err
}
