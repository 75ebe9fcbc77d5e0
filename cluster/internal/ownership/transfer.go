package ownership

import (
	"errors"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/transport"
)

// receiveTransfer takes over the buckets of the former owner. chargeOf returns the tokens
// charged by the former owner for a request.
func (p *partition) receiveTransfer(s *snapshot, chargeOf func(transport.ID) int64, b buckets) error {
	err := p.install(s, chargeOf, b)
	p.refundFrom = b.now() - s.refundAge
	return err
}

// mergeOwner unites the buckets with the buckets of a second owner, after a network split.
func (p *partition) mergeOwner(s *snapshot, b buckets) error {
	for id, number := range s.lastReports {
		p.lastReports.raise(id, number)
	}
	p.learn(s.history())
	p.nextPosition(b.now())
	return b.merge(s.buckets)
}

// consent returns the buckets and reports for the consent to a claim. The snapshot is empty
// unless the copy here is later than the claimant's copy.
func (p *partition) consent(claimant position, b buckets) (s snapshot, reports []report) {
	p.notes.write()
	if p.position.after(claimant) {
		s = p.snapshot(b)
		s.lastReports.raise(p.self, p.notes.written)
	}
	return s, p.notes.reports
}

// receiveConsent keeps the latest copy, and all reports for own.
func (p *partition) receiveConsent(s *snapshot, reports []report, b buckets) error {
	p.consents = append(p.consents, reports...)
	if !s.position.after(p.position) {
		return nil
	}
	p.usable = false
	return p.install(s, noCharge, b)
}

// receiveMove handles a message of package handoff.
func (o *Ownership) receiveMove(p *partition, m *message, b buckets) (answer message, err error) {
	before, wasClaiming := p.handoff.State(), p.handoff.Claiming()
	if m.Kind == handoff.Consent && wasClaiming {
		p.keepSaved(m.saved...)
		err = errors.Join(p.receiveConsent(&m.snapshot, m.reports, b), o.mergeAnswers(m, b.now()))
	}
	var effect handoff.Effect
	answer.Message, effect = p.handoff.Receive(o.members, m.Message)
	switch after := p.handoff.State(); {
	case effect == handoff.Replace:
		o.metrics.Received++
		err = errors.Join(p.receiveTransfer(&m.snapshot, o.formerAnswers(p, m, b.now()), b), o.mergeAnswers(m, b.now()))
	case effect == handoff.Merge:
		o.metrics.Merged++
		o.markUnsaved(m.partition)
		o.copies.Send()
		err = errors.Join(p.mergeOwner(&m.snapshot, b), o.mergeAnswers(m, b.now()))
	case answer.Kind == handoff.Consent:
		answer.snapshot, answer.reports = p.consent(m.position, b)
		answer.saved = p.savedBeyond(m.history())
		answer.slots = o.Slots.Append(nil, m.partition, b.now())
	case answer.Kind == handoff.OwnedHere && o.view.Load() != nil:
		p.pace.requested = o.view.Load().Assigned[m.partition] == m.From
	case before == handoff.Sending && after == handoff.None:
		o.metrics.Sent++
	case before == handoff.Sending && after == handoff.Owned:
		o.metrics.Rejected++
	case wasClaiming && !p.handoff.Claiming():
		p.pace.claim = b.now() + int64(claimDelay)
		if m.Kind == handoff.OwnedHere || m.Kind == handoff.SendingHere {
			p.pace.claim = b.now() + int64(transferDelay)
		}
	}
	return answer, err
}

// formerAnswers returns the function for receiveTransfer. Config.Answers can't help, because
// the own notes are among the answers.
func (o *Ownership) formerAnswers(p *partition, m *message, now int64) func(transport.ID) int64 {
	var answers transport.Answers
	if p.notes.size > 0 {
		_ = answers.Merge(m.partition, m.answers, now) // mergeAnswers reports the error
	}
	return func(id transport.ID) int64 {
		tokens, _ := answers.Find(id)
		return tokens
	}
}

// mergeAnswers takes over the remembered answers and the running requests.
func (o *Ownership) mergeAnswers(m *message, now int64) error {
	return errors.Join(o.Answers.Merge(m.partition, m.answers, now), o.Slots.Merge(m.partition, m.slots, now))
}
