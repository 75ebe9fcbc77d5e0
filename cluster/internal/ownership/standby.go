package ownership

import (
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
)

// This file chooses the standby: for the owner, who sends the copies, and for askers, who look for them.
//
// The ring plans a standby for each partition, in another zone if there is one (ring/standby.go).
// Owner and askers follow that plan. The owner departs from it only if the planned standby is silent
// or full. Askers also try former standbys, because only an owner sends copies: if the plan changes
// after its crash, the copy stays where it was.

// standby is the receiver of the copies of an owned partition.
type standby struct {
	replica   replica.Incarnation // 0 until a whole copy is on its way
	since     clock.Instant       // the time since which no replica has a whole copy, or 0
	isPlanned bool                // the present view plans this standby, so only its silence can change it
}

// hasCopyIn reports whether the standby is a member, and has a whole copy.
func (s standby) hasCopyIn(v *replica.View) bool {
	return s.since == 0 && slices.Contains(v.Members, s.replica)
}

// chooseStandby returns the replica that should get the copies of an owned partition, or 0.
func (o *Ownership) chooseStandby(i int, silent []replica.Incarnation, now clock.Instant) (_ replica.Incarnation, isPlanned bool) {
	v, p := o.members, &o.partitions[i]
	wanted := p.standby.replica // while a partition waits for its transfer, the standby stays
	if v.Assigned[i] == o.Self {
		wanted = v.Standby(i)
		if wanted == 0 {
			return 0, true
		}
	}
	if o.isFit(i, wanted, silent, now) {
		return wanted, v.Assigned[i] == o.Self
	}
	isElsewhere := func(m replica.Incarnation) bool { return !v.InSameZone(m) }
	return pick(i, prefer(o.substitutes(i, now), isElsewhere)), false
}

// isFit reports whether a replica can be the standby of an owned partition.
func (o *Ownership) isFit(i int, m replica.Incarnation, silent []replica.Incarnation, now clock.Instant) bool {
	v := o.members
	answers := slices.Contains(v.Members, m) && !slices.Contains(silent, m)
	stays := slices.Contains(v.Staying, m) || len(v.Staying) == 0
	return answers && stays && !o.partitions[i].room.hasRefused(m, now)
}

// Standbys returns the replicas that an asker tries if the owner doesn't decide: first the standby,
// which may be 0, and then former standbys. The local replica may be among them.
func (o *Ownership) Standbys(partition int) []replica.Incarnation {
	if o.hasCopy[partition].Load() {
		return []replica.Incarnation{o.Self}
	}
	owner, standbys := o.Owner(partition), []replica.Incarnation{o.Standby(partition)}
	for _, v := range o.recentViews() {
		former := v.Standby(partition)
		if former != owner && !slices.Contains(standbys, former) {
			standbys = append(standbys, former)
		}
	}
	return standbys
}

// Standby returns the replica that most likely has the copy of a partition, or 0.
func (o *Ownership) Standby(partition int) replica.Incarnation {
	v := o.view.Load()
	if v == nil {
		return 0
	}
	if assigned := v.Assigned[partition]; assigned != o.Owner(partition) {
		return assigned // the next owner, which was the standby if the owner is leaving
	}
	return v.Standby(partition)
}

// substitutes returns the members that could take a partition or its copies in place of the planned
// one. If possible, they have room.
func (o *Ownership) substitutes(i int, now clock.Instant) []replica.Incarnation {
	hasRoom := func(m replica.Incarnation) bool { return !o.partitions[i].room.hasRefused(m, now) }
	return prefer(o.findReceivers(now), hasRoom)
}

// receivers is the result of findReceivers, which hundreds of partitions may need at once.
type receivers struct {
	members []replica.Incarnation
	until   clock.Instant
}

// findReceivers returns the other members that stay and aren't silent. If possible, they have answered
// the last call.
func (o *Ownership) findReceivers(now clock.Instant) []replica.Incarnation {
	if now < o.receivers.until {
		return o.receivers.members
	}
	var members []replica.Incarnation
	for _, m := range o.members.Staying {
		if m != o.Self && !o.isSilent(m, now, shortSilence) {
			members = append(members, m)
		}
	}
	members = prefer(members, func(m replica.Incarnation) bool { return o.failing[m] == 0 })
	o.receivers = receivers{members, now.Add(10 * time.Millisecond)}
	return members
}

// prefer returns the members that are good, or all if none is.
func prefer(members []replica.Incarnation, isGood func(replica.Incarnation) bool) []replica.Incarnation {
	good := slices.DeleteFunc(slices.Clone(members), func(m replica.Incarnation) bool { return !isGood(m) })
	if len(good) == 0 {
		return members
	}
	return good
}

// pick spreads the partitions over some members. Without members the result is 0.
func pick(partition int, members []replica.Incarnation) replica.Incarnation {
	if len(members) == 0 {
		return 0
	}
	return members[partition%len(members)]
}
