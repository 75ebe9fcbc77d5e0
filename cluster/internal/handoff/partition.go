package handoff

import (
	"slices"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
)

// Partition is one replica's handoff state for one partition. The zero value is the state of a new
// replica. A Partition is not safe for concurrent use.
type Partition struct {
	state   State
	version Version // the latest version seen
	fence   Version // transfers up to this version are rejected
	// sent is the version at which this replica stopped being the owner. Its Transfer and Query
	// messages carry this version.
	sent     Version
	receiver replica.Incarnation
	accepted []transfer // the latest accepted transfer from each sender
	// lastForgotten is the version of the latest accepted transfer whose record was deleted because its
	// sender departed. This replica can't tell whether it has accepted a transfer up to this version, so it
	// answers Forgotten instead of Rejected. A wrong Rejected would make the sender a second owner.
	lastForgotten Version
	claim         *claim // nil if no claim is in progress
}

type transfer struct {
	from    replica.Incarnation
	version Version
}

type claim struct {
	version   Version
	consented []replica.Incarnation
}

// State returns the current state.
func (p *Partition) State() State { return p.state }

// Version returns the latest version seen so far. A new owner's version is later than the
// versions of all earlier owners, except after a split.
func (p *Partition) Version() Version { return p.version }

// Observe raises the latest version seen to v, for example when an owner's copy arrives.
func (p *Partition) Observe(v Version) { p.version = later(p.version, v) }

// Claiming reports whether a claim is in progress.
func (p *Partition) Claiming() bool { return p.claim != nil }

// Release begins a transfer. From now on the replica decides nothing, and Pending returns the
// transfer. Release does nothing unless the replica is the owner.
func (p *Partition) Release(v *replica.View, receiver replica.Incarnation) {
	if p.state != Owned || receiver == v.Self || receiver == 0 {
		return
	}
	p.version = Version{p.version.Counter + 1, receiver}
	p.fence, p.sent = p.version, p.version
	p.state, p.receiver = Sending, receiver
}

// StartClaim begins to ask all members for consent. Only the assigned owner may call StartClaim:
// several claimants would outbid each other forever. The only member of a view owns the
// partition at once.
func (p *Partition) StartClaim(v *replica.View) {
	if v.Leaving || p.state == Owned || p.state == Sending {
		return
	}
	p.version = Version{p.version.Counter + 1, v.Self}
	p.claim = &claim{version: p.version}
	p.ForceConsent(v, v.Self) // count the claimant's own consent
}

// AwaitsConsent reports whether a claim is in progress and still needs the member's consent.
func (p *Partition) AwaitsConsent(member replica.Incarnation) bool {
	return p.claim != nil && !slices.Contains(p.claim.consented, member)
}

// Suspend ends an ownership because the partition may have a new owner already, for example after
// the process was paused. The replica decides nothing until the next ownership.
func (p *Partition) Suspend() {
	if p.state == Owned {
		p.state, p.sent = Uncertain, p.version
	}
}

// ViewChanged cancels a running claim, gives up a transfer to a departed replica, and forgets
// departed senders. It must be called after each change of the members.
func (p *Partition) ViewChanged(v *replica.View) {
	p.claim = nil
	if p.state == Sending && v.HasDeparted(p.receiver) {
		p.state, p.sent = Uncertain, p.version
	}
	p.accepted = slices.DeleteFunc(p.accepted, func(t transfer) bool {
		departed := v.HasDeparted(t.from)
		if departed {
			p.lastForgotten = later(p.lastForgotten, t.version)
		}
		return departed
	})
}

// Pending returns the message to send to the given replica now, if any. It keeps returning that
// message until Receive gets an answer. In state Uncertain, the message is a Query, and goes only
// to likelyOwner.
func (p *Partition) Pending(v *replica.View, to, likelyOwner replica.Incarnation) (Message, bool) {
	m := Message{From: v.Self, To: to, Version: p.sent}
	switch {
	case to == v.Self:
		return Message{}, false
	case p.state == Sending && p.receiver == to:
		m.Kind = Transfer
	case p.AwaitsConsent(to) && slices.Contains(v.Members, to):
		m.Kind, m.Version, m.View = Claim, p.claim.version, v.Hash
	case p.state == Uncertain && likelyOwner == to:
		m.Kind = Query
	default:
		return Message{}, false
	}
	return m, true
}

// ForceConsent counts a silent member as consenting, so that a dead link can't block a claim
// forever. It reports whether a claim was waiting for the member. Use it only after a long silence:
// if the member is the owner, the claim creates a second owner, as a network split does.
func (p *Partition) ForceConsent(v *replica.View, silent replica.Incarnation) bool {
	if !p.AwaitsConsent(silent) || !slices.Contains(v.Members, silent) {
		return false
	}
	p.claim.consented = append(p.claim.consented, silent)
	p.completeClaim(v)
	return true
}

// completeClaim begins the ownership if all members have consented.
func (p *Partition) completeClaim(v *replica.View) {
	if !slices.ContainsFunc(v.Members, p.AwaitsConsent) {
		p.own(p.claim.version)
	}
}

// own begins an ownership. Older transfers are rejected from now on.
func (p *Partition) own(v Version) {
	p.state, p.fence, p.claim = Owned, v, nil
}
