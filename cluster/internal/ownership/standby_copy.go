package ownership

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/transport"
)

// The way of a copy to the standby:
//
//	owner    copyLoop → sendCopies → putCopy → startCopying → send → Config.Call
//	standby  HandleCall → receiveBatch → receive → receiveCopy → install → Store.Replace

// copyInterval is the time between two copies to a standby. A crash of the owner loses at most
// the charges of this time.
const copyInterval = 100 * time.Millisecond

// maxOutbox bounds the bytes in the outbox of a slow standby.
const maxOutbox = 2 << 20

// standby is the receiver of the copies of an owned partition.
type standby struct {
	replica replica.Incarnation // 0 until a whole copy is on its way
	since   int64               // the time since which no replica has a whole copy, or 0
}

// outbox has the copies for one replica. The copies arrive in order, because the next call waits
// for the end of the last call.
type outbox struct {
	batch   []byte // for the next call
	copied  []int  // the partitions in batch
	since   int64  // no change in batch is older
	calling bool
	sent    int64 // no change in the present call is older
	failing int64 // all calls since this time have failed; or 0
}

// receiveCopy takes a copy from the owner. The result is false if the owner must send a whole copy:
// after a gap, or because the replica doesn't know yet that its own ownership has ended.
func (p *partition) receiveCopy(s *snapshot, b buckets) (complete bool, err error) {
	next := p.position
	next.seq++
	switch state := p.handoff.State(); {
	case state == handoff.Owned || !s.position.after(p.position):
		return true, nil // a late copy
	case state == handoff.Sending || !s.whole && s.position != next:
		return false, nil
	}
	if err := p.install(s, noCharge, b); err != nil {
		return false, err
	}
	p.usable = true
	return true, nil
}

// dropCopy removes a copy, unless the copy is later than the position of the owner. The result is
// false if the replica can't know yet whether the ownership has ended.
func (p *partition) dropCopy(owner position, b buckets) (done bool, err error) {
	switch state := p.handoff.State(); {
	case state == handoff.Owned || p.position.after(owner):
		return true, nil // a late message
	case state != handoff.None:
		return false, nil
	}
	p.usable = false
	return true, p.install(&snapshot{whole: true}, noCharge, b)
}

// noCharge stands for the answers that a copy doesn't have.
func noCharge(transport.ID) int64 { return 0 }

// copyLoop sleeps while the store has no changes and each standby has a whole copy.
func (o *Ownership) copyLoop(ctx context.Context) {
	for ctx.Err() == nil {
		busy := o.sendCopies(ctx)
		idle.Sleep(ctx, copyInterval)
		if busy {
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
func (o *Ownership) sendCopies(ctx context.Context) (busy bool) {
	o.lock()
	defer o.mu.Unlock()
	now := o.Now()
	if o.view.Load() == nil {
		return false
	}
	busy = o.checkStandbys(now)
	o.collectChanges(now)
	for to, box := range o.outboxes {
		if !slices.Contains(o.members.Members, to) {
			delete(o.outboxes, to)
			continue
		}
		busy = busy || box.calling || len(box.batch) > 0
		if len(box.batch) > 0 && !box.calling {
			o.startCopying(ctx, to, box)
		}
	}
	return busy
}

// checkStandbys sends whole copies to new standbys. The result is true if a copy must wait. A look at all
// partitions costs more than some copies, so checkStandbys looks only if a member is silent, a standby is
// lost, or update has run on an owned partition.
func (o *Ownership) checkStandbys(now int64) (waits bool) {
	silent := o.silentMembers(now, longSilence)
	for to, box := range o.outboxes { // SilentSince knows only about requests, and calls have their own connection
		if box.failing != 0 && now-box.failing >= int64(longSilence) {
			silent = append(silent, to)
		}
	}
	if o.hasStandbys && len(silent) == 0 {
		return false
	}
	o.hasStandbys = true
	for i := range o.partitions {
		if o.partitions[i].handoff.State() == handoff.Owned {
			waits = o.copyWhole(i, silent, now) || waits
		}
	}
	o.hasStandbys = o.hasStandbys && !waits && len(silent) == 0
	return waits
}

// collectChanges puts all changes into the outboxes, and notes the partitions for the next snapshot.
func (o *Ownership) collectChanges(now int64) {
	wanted := func(i int, lasting bool) bool {
		if lasting {
			o.markUnsaved(i)
		}
		return o.partitions[i].standby.replica != 0
	}
	o.Store.Changes(now, wanted, func(i int, changes []byte) {
		o.putCopy(i, snapshot{buckets: changes}, now)
	})
}

// copyWhole sends a whole copy to a new standby. The result is true if the copy must wait.
func (o *Ownership) copyWhole(i int, silent []replica.Incarnation, now int64) (waits bool) {
	p := &o.partitions[i]
	to := o.chooseStandby(i, silent, now)
	if p.standby.replica != to {
		o.loseStandby(p, now)
	}
	if p.standby.replica == to {
		return to == 0 && len(silent) > 0
	}
	if box := o.outboxes[to]; box != nil && (box.calling || len(box.batch) > maxBatch) {
		return true
	}
	p.standby.replica = to
	b := &storeBuckets{o, i, now}
	o.putCopy(i, p.snapshot(b), now)
	return false
}

// loseStandby makes copyWhole send a whole copy later. The last standby may lack all changes in
// its outbox.
func (o *Ownership) loseStandby(p *partition, now int64) {
	if box := o.outboxes[p.standby.replica]; p.standby.since == 0 && box != nil {
		p.standby.since = cmp.Or(box.sent, box.since)
	}
	p.standby = standby{since: cmp.Or(p.standby.since, now)}
	o.hasStandbys = false
}

// chooseStandby returns the standby for an owned partition, or 0: the standby of the ring, or any
// member instead of a silent standby. While a partition waits for a transfer, the standby stays.
func (o *Ownership) chooseStandby(i int, silent []replica.Incarnation, now int64) replica.Incarnation {
	v := o.view.Load()
	if len(v.Members) == 1 {
		return 0
	}
	standby := o.partitions[i].standby.replica
	if v.Assigned[i] == o.Self {
		standby = v.Standby(i)
	}
	if !slices.Contains(v.Members, standby) || slices.Contains(silent, standby) {
		o.hasStandbys = false // a substitute
		return o.reachable(i, now)
	}
	return standby
}

// putCopy puts a copy into the outbox of the standby. A standby with a full outbox will get a
// whole copy later.
func (o *Ownership) putCopy(i int, s snapshot, now int64) {
	p := &o.partitions[i]
	box := o.outboxOf(p.standby.replica)
	if len(box.batch) > maxOutbox {
		o.loseStandby(p, now)
		return
	}
	p.position.seq++
	s.position, s.lastReports = p.position, p.lastReports
	box.batch = appendMessage(box.batch, &message{Message: handoff.Message{Kind: copyBuckets}, partition: i, snapshot: s}, now)
	box.copied = append(box.copied, i)
	if box.since == 0 {
		box.since = now - int64(copyInterval) // the time of the last look at the store
	}
}

func (o *Ownership) outboxOf(to replica.Incarnation) *outbox {
	box := o.outboxes[to]
	if box == nil {
		box = &outbox{}
		o.outboxes[to] = box
	}
	if len(box.batch) == 0 {
		box.batch = newBatch(box.batch, to)
	}
	return box
}

func (o *Ownership) startCopying(ctx context.Context, to replica.Incarnation, box *outbox) {
	batch, copied, began := box.batch, box.copied, o.Now()
	*box = outbox{calling: true, sent: box.since, failing: box.failing}
	o.Go("copying to a standby", func() {
		err := o.send(ctx, to, batch)
		o.lock()
		defer o.mu.Unlock()
		o.metrics.CopiedBytes += int64(len(batch))
		for _, i := range copied {
			switch p := &o.partitions[i]; {
			case err != nil:
				o.repeatCopy(i, to)
			case p.standby.replica == to && p.standby.since != 0:
				p.standby.since = 0
				o.dropOtherCopies(i)
			}
		}
		box.calling, box.sent = false, 0
		if err != nil {
			o.metrics.CopyErrors++
			box.failing = cmp.Or(box.failing, began)
			return
		}
		box.failing = 0
		if box.batch == nil {
			box.batch = batch[:0] // its memory is free again
		}
	})
}

// dropOtherCopies tells all members except the standby to drop a copy.
func (o *Ownership) dropOtherCopies(i int) {
	for _, m := range o.members.Members {
		if m != o.Self && m != o.partitions[i].standby.replica {
			o.putDrop(i, m)
		}
	}
}

func (o *Ownership) putDrop(i int, to replica.Incarnation) {
	box := o.outboxOf(to)
	m := message{Message: handoff.Message{Kind: dropCopy}, partition: i, snapshot: snapshot{position: o.partitions[i].position}}
	box.batch = appendMessage(box.batch, &m, 0)
	box.copied = append(box.copied, i)
}

// repeatCopy sends a lost message again: a whole copy to the standby, or dropCopy to another
// member.
func (o *Ownership) repeatCopy(i int, to replica.Incarnation) {
	switch p := &o.partitions[i]; {
	case p.handoff.State() != handoff.Owned:
	case p.standby.replica == to:
		o.loseStandby(p, o.Now())
	case p.standby.since == 0: // otherwise dropOtherCopies follows
		o.putDrop(i, to)
	}
	o.copies.Send()
}
