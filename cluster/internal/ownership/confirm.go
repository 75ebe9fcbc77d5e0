package ownership

import (
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/cluster/internal/reports"
	"github.com/shoal-dev/shoal/internal/clock"
)

// A replica that has something the owner may lack talks to the owner until it confirms everything:
//
//	sendReports     the reports, and the strays once the owner is known to lack them
//	reportsCharged  the number of the last charged report, the owner's history, and whether the
//	                partition would survive the owner's crash
//
// The history tells the replica whether its copy and its strays are still needed. A leaver that can't
// reach the owner deposits them with another member instead, as strays.

// custody says why a replica must keep the buckets of a partition that it doesn't own.
type custody struct {
	state        confirmation
	awaitsSafety bool // this replica's storage may have the only snapshot: it was the owner, or has restored one
	isObsolete   bool // the owner has sent dropCopy, so the buckets can go once they are confirmed
}

type confirmation uint8

const (
	confirmed   confirmation = iota
	unconfirmed              // no owner is known to have all that the buckets contain
	unsafe                   // the owner has it, but no standby or no snapshot of it yet
)

const (
	// depositTime is how long a leaver waits for a silent owner. Until then its copy can still decide
	// requests, and gossip has usually found out whether the owner has crashed.
	depositTime = 3 * time.Second
	// reportTime is how long a replica keeps an acknowledged report. By then the standby has a
	// copy with the charges.
	reportTime = 2 * callTime
)

// needsConfirmation reports whether the replica waits for the owner about anything but its reports.
func (p *partition) needsConfirmation() bool {
	return p.custody.state != confirmed || len(p.strays) > 0
}

// custodian returns the replica that should get what this replica has of a partition.
func (o *Ownership) custodian(i int, now clock.Instant) replica.Incarnation {
	p, owner := &o.partitions[i], o.Owner(i)
	hasWaited := o.members.Leaving && now.Sub(p.timing.askingSince) >= depositTime
	if !hasWaited || p.notes.IsWaiting() { // only the owner can charge reports
		return owner
	}
	if o.failing[owner] != 0 || o.isSilent(owner, now, longSilence) {
		return pick(i, o.substitutes(i, now))
	}
	return owner
}

// fillDeposit makes m a message for a member that isn't the owner.
func (p *partition) fillDeposit(m *message, b buckets) {
	p.keepUnlessIn(nil, b)
	m.Message, m.strays = handoff.Message{Kind: sendReports}, p.strays
	m.isLeaving, m.isLastResort = true, true
}

// fillReports makes m a message for the owner.
func (o *Ownership) fillReports(m *message, p *partition, now clock.Instant) {
	m.Message, m.isLeaving = handoff.Message{Kind: sendReports}, o.members.Leaving
	if p.notes.Written == p.notes.Acknowledged { // one report is under way at a time
		p.notes.Write()
	}
	m.reports = p.notes.Reports
	if p.timing.ownerLacksStrays { // usually it doesn't, for example with a common storage
		m.strays = p.strays
	}
	p.timing.backOff(now)
}

// receiveReports answers sendReports.
func (o *Ownership) receiveReports(p *partition, m *message, b buckets) (answer message) {
	if !p.isOwned() {
		answer.Kind = notOwner
		if m.isLastResort && !o.members.Leaving {
			p.keepStrays(m.strays...)
			answer.isSafe = true
		}
		return answer
	}
	// The sender's strays may contain its reports. Charged after the merge, these would count twice.
	for _, r := range m.reports {
		o.metrics.Reported += p.chargeReport(r, b)
	}
	p.keepStrays(m.strays...)
	p.mergeStrays(b)
	answer.Kind, answer.lineage, answer.isSafe = reportsCharged, p.lineage, o.isSafe(m)
	answer.lastReports.Raise(m.From, p.lastReports[m.From])
	return answer
}

// chargeReport charges a report to the owner's buckets, but only once. The result is its tokens.
func (p *partition) chargeReport(r reports.Report, b buckets) (tokens int64) {
	if r.Number <= p.lastReports[r.From] {
		return 0
	}
	for _, n := range r.Notes {
		// The request itself may arrive at the same moment. So remember looks it up and marks it
		// as charged in one step.
		b.charge(n, n.Owed(b.remember))
		tokens += n.Tokens
	}
	p.lastReports.Raise(r.From, r.Number)
	return tokens
}

// isSafe reports whether an owned partition no longer depends on the sender of m.
func (o *Ownership) isSafe(m *message) bool {
	if o.Saves && !o.groups[m.partition%Groups].hasSavedArrivals() {
		return false
	}
	others := 0
	for _, member := range o.members.Staying {
		isAboutToLeave := member == m.From && m.isLeaving // our view may not know yet
		if member != o.Self && !isAboutToLeave {
			others++
		}
	}
	s := o.partitions[m.partition].standby
	standbyLeaves := s.replica == m.From && m.isLeaving
	hasStandby := s.since == 0 && !standbyLeaves
	return hasStandby || others == 0
}

// receiveConfirmation handles reportsCharged. isLeaving is about this replica.
func (p *partition) receiveConfirmation(m *message, isLeaving bool, b buckets) {
	if p.isOwned() || p.isSending() {
		return // a late answer from a former owner
	}
	p.hadOwner = true
	p.notes.Acknowledge(m.lastReports[p.self])
	p.timing.acknowledged = b.now()

	if p.custody.state != confirmed {
		p.keepUnlessIn(m.history(), b)
	}
	p.strays = p.straysBeyond(m.history())
	if len(p.strays) > 0 && !p.timing.ownerLacksStrays {
		p.timing.startAsking(b.now())
	}
	p.timing.ownerLacksStrays = len(p.strays) > 0

	awaitsSafety := isLeaving || p.custody.awaitsSafety
	switch {
	case p.custody.state == confirmed:
		return
	case len(p.strays) > 0:
		p.custody.state = unconfirmed
	case awaitsSafety && !m.isSafe:
		p.custody.state = unsafe
	default:
		if p.custody.isObsolete {
			p.discard(b)
		}
		p.custody = custody{}
	}
}
