package partition

import (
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
//     it has the only one, as from a snapshot, it passes both on, until every member has tried.
//   - Its refusals don't keep two owners apart; see doubtRefusal and meetOtherOwner.
//
// Only if every replica that has answered within a second has refused does one of them get as many buckets as fit.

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
	if r.successor == m { // it has refused a copy while its transfer was waiting, which would now be a last resort
		r.successor = 0
	}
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
		return // a sibling is looking for room, and the decliner may only know an earlier stop
	}
	other := declined.owner
	if other != declined.From && slices.Contains(p.observe().receivers, other) {
		p.room.passTo(other, p.now)
	}
}

// passOn keeps a sibling that doesn't fit, and chooses a next owner that may have room for it. It reports false if
// all members have tried.
func (p *partition) passOn(s sibling) bool {
	s.noteTried(p.Self)
	if !p.awaitsHolder(s) && !p.room.passTo(p.nextToTry(s), p.now) {
		return false
	}
	p.siblings = append(p.siblings, s)
	return true
}

// nextToTry returns a member that may have room for a sibling, or 0. Its holder is the most likely one.
func (p *partition) nextToTry(s sibling) replica.Incarnation {
	if p.holderMayTake(s) && slices.Contains(p.view.Members, s.holder) {
		return s.holder
	}
	return p.pick(p.mayHaveRoom(s.tried))
}

// holderMayTake is false for a leaver too, because that rejects every transfer (script 39).
func (p *partition) holderMayTake(s sibling) bool {
	isGone := s.holder == 0 || p.view.HasDeparted(s.holder)
	return !isGone && !p.view.IsLeaving(s.holder) && !p.lacksRoom(s.holder, s.tried)
}

// awaitsHolder reports whether only the holder of a sibling may have room, and isn't in the view yet. Waiting for it
// beats a loss (script 40). But it may never appear, so any other member ends the wait (scripts 43 to 45).
func (p *partition) awaitsHolder(s sibling) bool { return p.holderMayTake(s) && p.nextToTry(s) == 0 }

// needsSuccessor reports whether an owner must choose again for a sibling: after a new view, a refusal or a wait.
func (p *partition) needsSuccessor() bool {
	return p.room.successor == 0 && slices.ContainsFunc(p.siblings, func(s sibling) bool { return !p.awaitsHolder(s) })
}

// mayHaveRoom returns other members that may have room. Buckets are lost if none is left, so a failed call or a short
// silence is no reason to skip the last one (scripts 41 and 42).
func (p *partition) mayHaveRoom(tried []replica.Incarnation) []replica.Incarnation {
	isSkipped := func(m replica.Incarnation) bool {
		return m == p.Self || p.lacksRoom(m, tried) || !p.healthOf(m).takesCopies()
	}
	return prefer(slices.DeleteFunc(slices.Clone(p.view.Staying), isSkipped), p.canGive)
}

func (p *partition) lacksRoom(m replica.Incarnation, tried []replica.Incarnation) bool {
	return slices.Contains(tried, m) || p.room.hasRefused(m, p.now)
}

// passTo makes a member the next owner, unless it is 0 or has refused.
func (r *room) passTo(successor replica.Incarnation, now clock.Instant) bool {
	if successor == 0 || r.hasRefused(successor, now) {
		return false
	}
	r.successor = successor
	return true
}
