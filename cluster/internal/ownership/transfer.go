package ownership

import (
	"errors"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/cluster/internal/reports"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/transport"
)

// releaseDelay is the time from a change of the view to a transfer. Gossip needs so long to tell the other
// members of a new one, and they can't ask an owner that they don't know. A leaver waits only for a new member.
const releaseDelay = 250 * time.Millisecond

// nextOwner returns the replica that should get an owned partition now, or 0.
func (o *Ownership) nextOwner(i int, now clock.Instant) replica.Incarnation {
	p, assigned := &o.partitions[i], o.members.Assigned[i]
	switch {
	case now < p.timing.transfer:
		return 0
	case p.room.heir != 0:
		return p.room.heir
	case assigned == o.Self || assigned == 0:
		return 0
	}
	canTake := !o.isSilent(assigned, now, shortSilence) && !p.room.hasRefused(assigned, now)
	if o.members.Leaving {
		joined, hasJoined := o.joined[assigned]
		if hasJoined && now.Sub(joined) < releaseDelay {
			return 0
		}
		if canTake && o.failing[assigned] == 0 {
			return assigned
		}
		return pick(i, o.substitutes(i, now))
	}
	isDue := p.timing.displaced != 0 && now.Sub(p.timing.displaced) >= releaseDelay
	if canTake && isDue {
		return assigned
	}
	return 0
}

// fillTransfer adds all that the next owner needs to a transfer.
func (o *Ownership) fillTransfer(m *message, p *partition, b buckets) {
	m.bucketCopy = p.wholeCopy(b)
	m.strays = p.strays // those that didn't fit; sent later, they could miss a partition on its way back
	m.answers = o.Answers.Append(nil, m.partition, b.now())
	m.slots = o.Slots.Append(nil, m.partition, b.now())
	m.isLastResort = p.room.hasRefused(m.To, b.now())
}

// inherit installs the buckets of the former owner. Its refunds stay possible.
func (p *partition) inherit(c *bucketCopy, charged func(reports.Charge) int64, b buckets) error {
	p.unbroken, p.refundFrom = true, b.now().Add(-c.refundAge)
	return p.install(c, charged, b)
}

// receiveTransfer answers a transfer.
func (o *Ownership) receiveTransfer(p *partition, m *message, b buckets) (answer message, err error) {
	// An accepted transfer can't be taken back. So see first whether the buckets fit.
	if p.handoff.WouldOwn(o.members, m.Message) {
		err = p.inherit(&m.bucketCopy, o.chargedBySender(p, m, b.now()), b)
	}
	if errors.Is(err, store.ErrNoRoom) {
		err = nil
		if m.isLastResort {
			b.lose(store.ErrNoRoom)
		} else {
			p.decline(m.Version, b)
			o.metrics.Declined++
			answer.hasNoRoom = true
		}
	}

	var effect handoff.Effect
	answer.Message, effect = p.handoff.Receive(o.members, m.Message)
	switch effect {
	case handoff.Nothing:
		return answer, err
	case handoff.Replace:
		p.keepStrays(m.strays...)
		o.metrics.Received++
	case handoff.Merge:
		o.metrics.Merged++
		p.keepStrays(stray{bucketCopy: m.bucketCopy, time: b.now(), holder: m.From})
		p.keepStrays(m.strays...)
		p.mergeStrays(b)
	}
	return answer, errors.Join(err, o.mergeRequests(m, b.now()))
}

// receiveTransferAnswer ends a transfer.
func (o *Ownership) receiveTransferAnswer(p *partition, m *message, now clock.Instant) {
	wasSending := p.isSending()
	p.handoff.Receive(o.members, m.Message)
	switch {
	case !wasSending:
		return // a late or repeated answer
	case p.handoff.State() == handoff.None:
		o.metrics.Sent++
	case p.isOwned():
		o.metrics.Rejected++
		wasHeir := o.members.Assigned[m.partition] == o.Self
		if m.hasNoRoom || wasHeir {
			p.room.noteRefusal(m.From, now)
		}
	}
}

// chargedBySender returns what the sender of a transfer has charged for a request. Config.Answers
// can't tell, because it also has this replica's own decisions.
func (o *Ownership) chargedBySender(p *partition, m *message, now clock.Instant) func(reports.Charge) int64 {
	if p.notes.IsEmpty() {
		return nothingCharged
	}
	var answers transport.AnswerCache
	_ = answers.Merge(m.partition, m.answers, now) // mergeRequests reports the error
	return func(c reports.Charge) int64 {
		tokens, _ := answers.Find(c.ID)
		return tokens
	}
}

// mergeRequests takes over the remembered answers and the running requests.
func (o *Ownership) mergeRequests(m *message, now clock.Instant) error {
	return errors.Join(o.Answers.Merge(m.partition, m.answers, now), o.Slots.Merge(m.partition, m.slots, now))
}
