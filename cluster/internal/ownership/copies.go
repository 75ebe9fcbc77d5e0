package ownership

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
)

// The way of a copy to the standby:
//
//	owner    copyLoop → sendCopies → putCopy → startCopying → send → Config.Call
//	standby  HandleCall → receiveBatch → receive → receiveCopy → install → Store.Replace
//
// A new standby gets a whole copy, and then the changes. Once it has the whole copy, the owner tells
// all other members to drop theirs.

// copyInterval is the time between two copies to a standby. A crash of the owner loses at most
// the charges of this time.
const copyInterval = 100 * time.Millisecond

// maxOutbox bounds the bytes in the outbox of a slow standby.
const maxOutbox = 2 << 20

// outbox has the copies for one replica. The copies arrive in order, because the next call waits
// for the end of the last call.
type outbox struct {
	batch      []byte        // for the next call
	partitions []int         // in batch
	since      clock.Instant // no change in batch is older
	calling    bool
	sent       clock.Instant // no change in the present call is older
}

// receiveCopy takes a copy from the owner. It returns the kind of the answer, or 0 if all is well.
func (p *partition) receiveCopy(c *bucketCopy, b buckets) (answer handoff.Kind, err error) {
	next := p.position
	next.seq++
	switch {
	case p.isOwned(), !c.position.after(p.position):
		return 0, nil // a late copy from a former owner
	case p.isSending():
		// The copy has overtaken the answer to our transfer. Until that comes, we must be able to
		// repeat the transfer.
		return sendAgain, nil
	case !c.whole && c.position != next:
		return sendAgain, nil // some changes are missing
	}
	err = p.install(c, nothingCharged, b)
	if err != nil && !errors.Is(err, store.ErrNoRoom) {
		return 0, err
	}
	p.usable = true
	if err != nil {
		return noRoom, nil
	}
	return 0, nil
}

// dropCopy gives up a copy, because the owner has another standby. The result is that of receiveCopy.
func (p *partition) dropCopy(owner lineage, b buckets) (answer handoff.Kind) {
	p.hadOwner = true
	switch {
	case p.isOwned(), p.position.after(owner.position):
		return 0 // a late message from a former owner
	case p.handoff.State() != handoff.None:
		return sendAgain // we don't know yet that our ownership has ended
	}
	p.usable, p.custody.isObsolete = false, true
	if p.custody.state == confirmed {
		p.keepUnlessIn(owner.history(), b)
		p.discard(b)
	}
	return 0
}

// copyLoop sleeps while the store has no changes and each standby has a whole copy.
func (o *Ownership) copyLoop(ctx context.Context) {
	for ctx.Err() == nil {
		isBusy := o.sendCopies(ctx)
		idle.Sleep(ctx, copyInterval)
		if isBusy {
			continue
		}
		select {
		case <-ctx.Done():
		case <-o.copies:
		case <-o.Store.Changed():
		}
	}
}

// sendCopies sends all changes to the standbys, and whole copies to new standbys. The result is
// false if nothing is left to be done.
func (o *Ownership) sendCopies(ctx context.Context) (isBusy bool) {
	if !o.HasView() {
		return false
	}
	isBusy = o.checkStandbys()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.collectChanges(o.Now())
	for to, box := range o.outboxes {
		switch {
		case !slices.Contains(o.members.Members, to):
			delete(o.outboxes, to)
		case box.calling:
			isBusy = true
		case len(box.batch) > 0:
			isBusy = true
			o.startCopying(ctx, to, box)
		}
	}
	return isBusy
}

// checkStandbys calls checkStandby for all owned partitions, and reports whether one has to wait.
func (o *Ownership) checkStandbys() (waits bool) {
	o.mu.Lock()
	silent := o.silentStandbys(o.Now())
	o.mu.Unlock()
	for i := range o.partitions {
		if !o.Store.Owns(i) {
			continue
		}
		mustWait := o.checkStandby(i, silent)
		waits = waits || mustWait
	}
	return waits
}

// silentStandbys returns the members that should get no copies. Copies have their own connection, so
// they can fail while requests are answered.
func (o *Ownership) silentStandbys(now clock.Instant) []replica.Incarnation {
	silent := o.silentMembers(now)
	for to, since := range o.failing {
		if now.Sub(since) >= longSilence {
			silent = append(silent, to)
		}
	}
	return silent
}

// checkStandby sends a whole copy if an owned partition needs a new standby. It reports whether
// that has to wait.
// It locks for one partition only, because whole copies take long, and requests wait for transfers that
// need the lock.
func (o *Ownership) checkStandby(i int, silent []replica.Incarnation) (waits bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	p := &o.partitions[i]
	isSettled := p.standby.isPlanned && !slices.Contains(silent, p.standby.replica)
	if isSettled || !p.isOwned() {
		return false
	}
	now := o.Now()
	to, isPlanned := o.chooseStandby(i, silent, now)
	if to != p.standby.replica {
		// After a join, many partitions change a standby that works. They keep it until it is their
		// turn, so the whole copies neither crowd out requests nor leave a gap.
		canWait := o.isFit(i, p.standby.replica, silent, now)
		if canWait && o.isCongested(to, maxMoves) {
			return true
		}
		o.loseStandby(p, now)
	}
	isNew := to != 0 && p.standby.replica == 0
	if isNew && o.isCongested(to, maxBatch) {
		return true
	}
	p.standby.replica, p.standby.isPlanned = to, isPlanned
	if isNew {
		o.putCopy(i, p.wholeCopy(storeBuckets{o, i, now}), now)
	}
	return to == 0 && len(silent) > 0
}

// isCongested reports whether a member is busy with copies, or more than limit bytes wait for it.
func (o *Ownership) isCongested(to replica.Incarnation, limit int) bool {
	box := o.outboxes[to]
	if box == nil {
		return false
	}
	return box.calling || len(box.batch) > limit
}

// collectChanges puts all changes into the outboxes, and notes the partitions for the next snapshot.
func (o *Ownership) collectChanges(now clock.Instant) {
	wanted := func(i int, isSaved bool) bool {
		if isSaved {
			o.markUnsaved(i)
		}
		return o.partitions[i].standby.replica != 0
	}
	o.Store.Changes(now, wanted, func(i int, changes []byte) {
		o.putCopy(i, bucketCopy{buckets: changes}, now)
	})
}

// loseStandby makes checkStandby send a whole copy later. The last standby may lack all changes in
// its outbox.
func (o *Ownership) loseStandby(p *partition, now clock.Instant) {
	since := p.standby.since
	if box := o.outboxes[p.standby.replica]; box != nil {
		since = cmp.Or(since, box.sent, box.since)
	}
	p.standby = standby{since: cmp.Or(since, now)}
}

// putCopy puts a copy into the outbox of the standby. A standby with a full outbox will get a
// whole copy later.
func (o *Ownership) putCopy(i int, c bucketCopy, now clock.Instant) {
	p := &o.partitions[i]
	box := o.outboxOf(p.standby.replica)
	if len(box.batch) > maxOutbox {
		o.loseStandby(p, now)
		return
	}
	p.position.seq++
	c.position, c.lastReports = p.position, p.lastReports
	box.put(copyBuckets, i, c, now)
	if box.since == 0 {
		box.since = now.Add(-copyInterval) // the time of the last look at the store
	}
}

func (o *Ownership) putDrop(i int, to replica.Incarnation) {
	o.outboxOf(to).put(dropCopy, i, bucketCopy{lineage: o.partitions[i].lineage}, 0)
}

func (box *outbox) put(kind handoff.Kind, i int, c bucketCopy, now clock.Instant) {
	box.batch = appendMessage(box.batch, &message{Message: handoff.Message{Kind: kind}, partition: i, bucketCopy: c}, now)
	box.partitions = append(box.partitions, i)
}

func (o *Ownership) outboxOf(to replica.Incarnation) *outbox {
	box := o.outboxes[to]
	if box == nil {
		box = &outbox{}
		o.outboxes[to] = box
	}
	if len(box.batch) == 0 {
		box.batch = newBatch(to)
	}
	return box
}

func (o *Ownership) startCopying(ctx context.Context, to replica.Incarnation, box *outbox) {
	batch, partitions := box.batch, box.partitions
	*box = outbox{calling: true, sent: box.since}
	o.Go("copying to a standby", func() {
		err := o.send(ctx, to, batch)
		o.mu.Lock()
		defer o.mu.Unlock()
		o.metrics.CopiedBytes += int64(len(batch))
		if err != nil {
			o.metrics.CopyErrors++
			for _, i := range partitions {
				o.repeatCopy(i, to)
			}
		} else {
			for _, i := range partitions {
				o.copied(i, to)
			}
		}
		box.calling, box.sent = false, 0
	})
}

// copied notes that a call has reached a member. If that completes a new standby, all other members
// can drop their copies.
func (o *Ownership) copied(i int, to replica.Incarnation) {
	s := &o.partitions[i].standby
	if s.replica != to || s.since == 0 {
		return
	}
	s.since = 0
	for _, m := range o.members.Members {
		if m != o.Self && m != to {
			o.putDrop(i, m)
		}
	}
}

// repeatCopy sends a lost message again: a whole copy to the standby, or dropCopy to another member.
func (o *Ownership) repeatCopy(i int, to replica.Incarnation) {
	switch p := &o.partitions[i]; {
	case !p.isOwned(): // the next owner sends its own copies
	case p.standby.replica == to:
		o.loseStandby(p, o.Now())
	case p.standby.since == 0: // otherwise copied will send it
		o.putDrop(i, to)
	}
	o.copies.Send()
}

// replaceFullStandby looks for a standby with room. If all members have refused, the last one stays.
func (o *Ownership) replaceFullStandby(p *partition, full replica.Incarnation, now clock.Instant) {
	if p.standby.replica != full || p.room.hasRefused(full, now) {
		return
	}
	p.room.noteRefusal(full, now)
	o.loseStandby(p, now)
	o.copies.Send()
}
