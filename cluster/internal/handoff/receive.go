package handoff

import (
	"slices"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
)

// Effect tells the caller of Receive what to do with the buckets in a message.
type Effect uint8

// The effects.
const (
	Nothing Effect = iota
	Replace        // this replica is now the owner: replace its buckets with those of the message
	Merge          // both replicas were owners: merge the message's buckets into the local ones
)

// Receive handles a message, request or answer. The caller must send the answer unless the
// answer's Kind is 0, and must apply the effect before the next decision.
func (p *Partition) Receive(v *replica.View, m Message) (answer Message, effect Effect) {
	if m.To != v.Self || v.HasDeparted(m.From) {
		return Message{}, Nothing
	}
	answer = Message{From: v.Self, To: m.From, Version: m.Version}
	switch m.Kind {
	case Transfer:
		answer.Kind, effect = p.receiveTransfer(v, m)
	case Claim:
		answer.Kind = p.receiveClaim(v, m)
	case Query:
		if p.state != Owned {
			return Message{}, Nothing
		}
		answer.Kind = OwnedHere
	default:
		p.receiveAnswer(v, m)
		return Message{}, Nothing
	}
	answer.Latest = p.version
	return answer, effect
}

// WouldOwn reports whether receiving the transfer m would make this replica the new owner.
func (p *Partition) WouldOwn(v *replica.View, m Message) bool {
	isForUs := m.To == v.Self && !v.HasDeparted(m.From)
	isNew := m.Version.After(p.acceptedFrom(m.From)) && m.Version.After(p.fence)
	return isForUs && isNew && p.state != Owned && !v.Leaving
}

// Decline makes Receive reject the transfer with the given version, even if it comes again later.
// The replica must not have accepted that transfer.
func (p *Partition) Decline(transfer Version) {
	p.version, p.fence = later(p.version, transfer), later(p.fence, transfer)
}

func (p *Partition) receiveTransfer(v *replica.View, m Message) (Kind, Effect) {
	switch {
	case !m.Version.After(p.acceptedFrom(m.From)):
		return Accepted, Nothing // a duplicate of an accepted transfer
	case p.state == Owned:
		p.accept(m)
		return Accepted, Merge
	case p.WouldOwn(v, m):
		p.accept(m)
		p.own(m.Version)
		return Accepted, Replace
	case !m.Version.After(p.lastForgotten):
		return Forgotten, Nothing
	default:
		return Rejected, Nothing
	}
}

func (p *Partition) acceptedFrom(sender replica.Incarnation) Version {
	for _, t := range p.accepted {
		if t.from == sender {
			return t.version
		}
	}
	return Version{}
}

func (p *Partition) accept(m Message) {
	p.version = later(p.version, m.Version)
	p.accepted = slices.DeleteFunc(p.accepted, func(t transfer) bool { return t.from == m.From })
	p.accepted = append(p.accepted, transfer{m.From, m.Version})
}

// receiveClaim returns the answer to a claim. A consent is also the promise to reject older
// transfers.
func (p *Partition) receiveClaim(v *replica.View, m Message) Kind {
	switch {
	case p.state == Owned:
		p.version = later(p.version, m.Version)
		return OwnedHere
	case p.state == Sending:
		p.version = later(p.version, m.Version)
		return SendingHere
	case p.version.After(m.Version), p.version == m.Version && m.Version.Incarnation != m.From:
		return Outbid
	case m.View != v.Hash:
		return OtherView
	}
	p.version, p.fence, p.claim = m.Version, m.Version, nil
	return Consent
}

func (p *Partition) receiveAnswer(v *replica.View, m Message) {
	p.version = later(p.version, m.Latest)
	switch {
	case p.claim != nil && p.claim.version == m.Version:
		p.receiveClaimAnswer(v, m)
	case p.sent != m.Version:
	case p.state == Sending && m.Kind == Accepted:
		p.state = None
	case p.state == Sending && m.Kind == Rejected:
		p.state = Owned
	case p.state == Sending && m.Kind == Forgotten:
		p.state, p.sent = Uncertain, p.version
	case p.state == Uncertain && m.Kind == OwnedHere:
		p.state = None
	}
}

// receiveClaimAnswer counts a consent. Any other answer ends the claim.
func (p *Partition) receiveClaimAnswer(v *replica.View, m Message) {
	if m.Kind == Consent {
		if !slices.Contains(p.claim.consented, m.From) {
			p.claim.consented = append(p.claim.consented, m.From)
		}
		p.completeClaim(v)
		return
	}
	p.claim = nil
	// The former owner A, unsure whether there is a new owner, has claimed the partition, and B
	// answers that it is the owner. A leaves the state Uncertain now. It can't wait for a transfer
	// from B, because B keeps the partition if A is out of memory.
	if p.state == Uncertain && m.Kind == OwnedHere {
		p.state = None
	}
}
