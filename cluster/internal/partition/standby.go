package partition

import (
	"cmp"
	"slices"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
)

// This file chooses the standby of an owned partition. copies.go keeps it up to date.
//
// The ring plans a standby for each partition, in another zone if there is one (ring/standby.go).
// The owner departs from that plan only if the planned standby is full or hasn't answered for a
// second, or if the ring names another owner. Requesters follow the plan (routes.go).

// The whole copy for a new standby waits while that standby's outbox holds too many bytes. The
// threshold is busyOutboxBytes if the partition still has a working standby, and
// congestedOutboxBytes otherwise.
const busyOutboxBytes, congestedOutboxBytes = 64 << 10, 256 << 10

// standby is an owner's record of the replica that receives its copies of a partition.
type standby struct {
	replica replica.Incarnation // the standby, or 0 until a whole copy is queued for it
	// missingSince is when the partition was left without a backup. It is 0 once the standby has
	// received a whole copy.
	missingSince clock.Instant
	isPlanned    bool          // the ring names this standby, so it is kept while it answers
	retryAt      clock.Instant // the earliest time of the next whole copy, after a refused one
}

// hasCopyIn reports whether the standby is a member, and has a whole copy.
func (s standby) hasCopyIn(v *replica.View) bool {
	return s.missingSince == 0 && slices.Contains(v.Members, s.replica)
}

// PartitionsNeedingStandby returns the owned partitions that may need another standby. Call
// ChooseStandby for each.
func (t *Table) PartitionsNeedingStandby(now clock.Instant) (partitions []int) {
	t.now = now
	health := t.currentHealth().health
	for i := range t.partitions {
		p := &t.partitions[i]
		if isSettled := p.standby.isPlanned && health[p.standby.replica].acceptsCopies(); p.isOwner() && !isSettled {
			partitions = append(partitions, i)
		}
	}
	return partitions
}

// ChooseStandby queues a whole copy if an owned partition needs a new standby. Making the copy can
// be slow. It returns true if the caller should try again later.
func (t *Table) ChooseStandby(i int, now clock.Instant) (waits bool) {
	t.now = now
	p := &t.partitions[i]
	if !p.isOwner() {
		return false
	}
	if now < p.standby.retryAt {
		return true
	}
	defer t.assertInvariants(p)
	to, isPlanned := p.bestStandby()
	if to != p.standby.replica {
		// C has joined, and the ring moves hundreds of standbys from B to C. All those whole copies at once
		// would crowd out requests, and giving up B early would leave the partition without a backup. So B
		// keeps getting the changes until the outbox for C has room for this partition's whole copy.
		wouldWait := t.outboxes[to].isCongested(busyOutboxBytes) || t.hasJoinedWithin(to, t.ConnectMargin)
		if wouldWait && p.canBeStandby(p.standby.replica) {
			return true
		}
		p.resetStandby()
	}
	isNew := to != 0 && p.standby.replica == 0
	// Wait while the new standby's outbox is congested or a call to it is in flight. That call may
	// carry an older message about this partition, and its end would be mistaken for the delivery
	// of the whole copy.
	if isNew && t.outboxes[to].isCongested(congestedOutboxBytes) {
		return true
	}
	p.standby.replica, p.standby.isPlanned = to, isPlanned
	if isNew {
		p.chargedIDs.Expire(now)
		// Mark all request IDs as copied, since the whole copy includes them. If the next changes
		// repeated them, the duplicates would push older IDs out of the standby's bounded list.
		p.chargedIDs.TakeUncopied()
		p.putCopy(p.wholeCopy())
	}
	return to == 0 && t.mayGetStandby()
}

// mayGetStandby reports whether an unresponsive member could become a standby once it recovers.
func (t *Table) mayGetStandby() bool {
	return slices.ContainsFunc(t.view.Members, func(m replica.Incarnation) bool { return !t.healthOf(m).acceptsCopies() })
}

// bestStandby returns the replica that should get the copies, or 0.
func (p *partition) bestStandby() (_ replica.Incarnation, isPlanned bool) {
	wanted := p.standby.replica // while a partition waits for its transfer, the standby stays
	isPlanned = p.assignedOwner() == p.Self
	if isPlanned {
		wanted = p.view.Standby(p.number)
	}
	if isAlone := isPlanned && wanted == 0; isAlone || p.canBeStandby(wanted) {
		return wanted, isPlanned
	}
	isElsewhere := func(m replica.Incarnation) bool { return !p.view.InSameZone(m) }
	return p.pickMember(prefer(p.substitutes(), isElsewhere)), false
}

func (p *partition) canBeStandby(m replica.Incarnation) bool {
	answers := slices.Contains(p.view.Members, m) && p.healthOf(m).acceptsCopies()
	stays := slices.Contains(p.view.Staying, m) || len(p.view.Staying) == 0
	return answers && stays && !p.refusals.hasRefused(m, p.now)
}

// resetStandby forgets the standby, so that ChooseStandby sends a whole copy later. The partition
// counts as having no backup since the oldest queued change, which may never have arrived.
func (p *partition) resetStandby() {
	since := p.standby.missingSince
	if box := p.outboxes[p.standby.replica]; box != nil {
		since = cmp.Or(since, box.sending.since, box.since)
	}
	p.standby = standby{missingSince: cmp.Or(since, p.now)}
}

// postponeCopies gives up a standby that has refused a copy because the partition has a second
// owner. The next copy waits for slowRetryDelay, or until the owners merge or the view changes.
func (p *partition) postponeCopies(refuser replica.Incarnation) {
	if p.standby.replica != refuser {
		return
	}
	p.resetStandby()
	p.standby.retryAt = p.now.Add(slowRetryDelay)
	p.ScheduleCopies()
}

// replaceFullStandby gives up a standby that has no room, so that ChooseStandby picks another. If
// all members have refused, the last standby stays.
func (p *partition) replaceFullStandby(full replica.Incarnation) {
	if p.standby.replica != full || p.refusals.hasRefused(full, p.now) {
		return
	}
	p.refusals.recordRefusal(full, p.now)
	p.resetStandby()
	p.ScheduleCopies()
}
