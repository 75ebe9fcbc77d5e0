package ownership

import (
	"maps"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/transport"
)

// partition is the state of one partition at one replica. The methods are the rules for copies
// and reports. A rule has no clock, no lock and no I/O, so the tests run the rules in every
// order of events.
//
// A replica without the ownership keeps the last copy. The replica's own notes are charged on
// top, as long as the copy lacks them.
type partition struct {
	self    replica.Incarnation
	handoff handoff.Partition
	notes   notes

	position    position    // of the last copy, received or sent
	usable      bool        // the buckets come from the last known owner
	lastReports counts      // by reporter: the number of the last report in the buckets
	refundFrom  int64       // see Store.Own; 0 without the ownership
	consents    []report    // of all members that have consented to a claim
	past        history     // of the buckets, in other lives than position.life
	saved       []savedCopy // copies from snapshots that the owner may lack

	standby standby
	pace    pace
}

// position orders the copies of a partition: by the version of the owner, then by number.
type position struct {
	term handoff.Version
	seq  uint64
	// A life begins with each claim, because the last owner may go on, on the other side of a split. life is
	// the version of the claim.
	life handoff.Version
}

func (p position) after(q position) bool {
	return p.term.After(q.term) || p.term == q.term && p.seq > q.seq
}

// snapshot is a copy of buckets with their history.
type snapshot struct {
	position    position
	past        history // see partition; only in a whole copy
	whole       bool    // all buckets of the partition, and not only changed buckets
	lastReports counts
	refundAge   int64 // the time since partition.refundFrom
	buckets     []byte
}

func (p *partition) snapshot(b buckets) snapshot {
	return snapshot{position: p.position, past: p.past, whole: true, lastReports: maps.Clone(p.lastReports), refundAge: b.now() - p.refundFrom, buckets: b.copy()}
}

// install replaces the buckets by an owner's buckets, and charges the own notes again. chargeOf
// returns the tokens charged by the owner for a request.
func (p *partition) install(s *snapshot, chargeOf func(transport.ID) int64, b buckets) error {
	if err := b.replace(s.buckets, s.whole); err != nil {
		return err
	}
	p.position, p.lastReports = s.position, s.lastReports
	if s.whole {
		p.past = s.past
	}
	p.handoff.Observe(s.position.term)
	p.notes.forget(p.lastReports[p.self])
	for _, n := range p.notes.all {
		if s.whole || b.contains(s.buckets, n) {
			n.chargeTo(b, chargeOf)
		}
	}
	return nil
}

// own begins an ownership. The buckets contain the own notes already. Later reports may name the
// same requests, so own remembers the requests.
func (p *partition) own(b buckets) {
	if p.refundFrom == 0 { // after a claim: the last owner's charges may be lost
		p.refundFrom = b.now()
		p.beginLife(b)
	}
	for _, n := range p.notes.all {
		for _, c := range n.charges {
			b.allow(c)
		}
	}
	p.lastReports.raise(p.self, p.notes.written)
	p.notes = notes{written: p.notes.written, acknowledged: p.notes.written}
	p.nextPosition(b.now())
	p.restoreSaved(b)
	p.usable = true
	for _, r := range p.consents {
		p.receiveReport(r, b)
	}
}

// nextPosition gives the buckets the first position of the present version. The standby needs a
// whole copy.
func (p *partition) nextPosition(now int64) {
	p.position.term = p.handoff.Version()
	p.position.seq++
	p.standby = standby{since: now}
}

// disown ends an ownership. The buckets become a copy, later than all copies sent so far. The
// copy decides no request, because the next owner changes the buckets.
func (p *partition) disown() {
	p.position.seq++
	p.usable = false
	p.standby = standby{}
}

// counts has a number for each of some replicas.
type counts map[replica.Incarnation]uint64

// raise sets the number of a replica, unless the replica has a higher number.
func (numbers *counts) raise(id replica.Incarnation, number uint64) {
	if number <= (*numbers)[id] {
		return
	}
	if *numbers == nil {
		*numbers = counts{}
	}
	(*numbers)[id] = number
}
