package partition

import (
	"cmp"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
)

// Replicas can differ in memory, and a full replica must not swallow buckets:
//
//   - It declines a transfer, and the partition stays with its owner. A leaver tries the other members.
//   - It tells the owner that its copy is incomplete, and the owner chooses another standby.
//   - As an owner that can't merge a sibling, it passes the partition to the replica that has the sibling. If
//     it has the only one, as from a snapshot, it passes both around a circle of all members.
//   - Its refusals don't keep two owners apart; see doubtRefusal and meetOtherOwner.
//
// Only if every replica that answers has refused does one of them get as many buckets as fit.

const (
	// refusalTime is the time from the first refusal until all refusers are tried again. A new view ends it too.
	refusalTime = time.Minute
	// claimlessTime is that time for an assigned owner whose claims don't arrive any more.
	claimlessTime = 3 * transferDelay
)

// room is what a replica knows about the room for one partition.
type room struct {
	refusers  []replica.Incarnation
	since     clock.Instant       // the time of the first refusal
	heard     clock.Instant       // the time of the last refusal or claim
	successor replica.Incarnation // should get the partition, because this owner lacks room; or 0
	declined  bool                // this replica has declined a transfer
}

func (r *room) hasRefused(m replica.Incarnation, now clock.Instant) bool {
	return now.Sub(r.since) < refusalTime && slices.Contains(r.refusers, m)
}

func (r *room) noteRefusal(m replica.Incarnation, now clock.Instant) {
	if len(r.refusers) == 0 || now.Sub(r.since) >= refusalTime {
		r.refusers, r.since = nil, now
	}
	r.refusers, r.heard = append(r.refusers, m), now
}

// doubtRefusal lets an owner try the assigned owner again. That replica claims the partition every second as long as
// it has declined it. Without claims, it may have become a second owner behind a cut link, and only a transfer ends that.
func (p *partition) doubtRefusal() {
	if p.since(p.room.heard) >= claimlessTime {
		p.room.refusers = slices.DeleteFunc(p.room.refusers, func(m replica.Incarnation) bool { return m == p.assigned() })
	}
}

// meetOtherOwner passes the partition to the owner that a replica without room knows, if that is another one. Two
// owners usually meet at the assigned one, which can't happen while it declines both.
func (p *partition) meetOtherOwner(declined *Message) {
	if p.room.successor != 0 {
		return // a sibling is on its way around the circle, and the decliner may only know an earlier stop
	}
	other := declined.owner
	if other != declined.From && slices.Contains(p.observe().receivers, other) {
		p.room.passTo(other, p.now)
	}
}

// passOn chooses a next owner that may have room for a sibling. It reports false if that can't help.
func (p *partition) passOn(s sibling) bool {
	if p.room.passTo(s.holder, p.now) {
		return true
	}
	hasComeBack := s.isTooBig && p.room.successor == 0
	if hasComeBack || !p.room.passTo(p.nextInCircle(), p.now) {
		return false
	}
	s.isTooBig = true
	p.siblings = append(p.siblings, s)
	return true
}

// keepPassedOn keeps the siblings of a transfer. They are on their way around the circle, and must not turn back to
// a holder, even if this replica has got them from one before.
func (p *partition) keepPassedOn(siblings []sibling) {
	if len(siblings) == 0 {
		return
	}
	p.keepSiblings(siblings...)
	for i := range p.siblings {
		p.siblings[i].holder = 0
	}
}

// nextInCircle returns the member that follows this replica, or 0 without members. All replicas agree on the circle, so
// a partition that comes back has been everywhere. Each partition has another circle, which spreads the load.
func (p *partition) nextInCircle() replica.Incarnation {
	// There is only one lap, so a single failed call is no reason to skip a member.
	isSkipped := func(m replica.Incarnation) bool { return m == p.Self || !p.canGive(m) || !p.healthOf(m).takesCopies() }
	members := slices.DeleteFunc(slices.Clone(p.view.Staying), isSkipped)
	if len(members) == 0 {
		return 0
	}
	stride := uint64(2*p.number + 1) // odd, so the products differ even when they wrap around
	distance := func(m replica.Incarnation) uint64 { return uint64(m-p.Self) * stride }
	return slices.MinFunc(members, func(a, b replica.Incarnation) int { return cmp.Compare(distance(a), distance(b)) })
}

// passTo makes a member the next owner, unless it is 0 or has refused.
func (r *room) passTo(successor replica.Incarnation, now clock.Instant) bool {
	if successor == 0 || r.hasRefused(successor, now) {
		return false
	}
	r.successor = successor
	return true
}
