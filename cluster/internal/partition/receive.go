package partition

import (
	"errors"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/internal/clock"
)

var errDeparted = errors.New("the sender is no longer a member")

// Receive handles a message, and appends its answer, if it has one, to a batch for the sender.
// isDue says that the caller should call Due soon. The only error is that the sender has departed.
func (t *Table) Receive(answers []byte, m *Message, now clock.Instant) (_ []byte, isDue bool, err error) {
	if t.view.HasDeparted(m.From) {
		// Fail the call rather than ignore it. An owner that we consider dead may be alive and
		// sending us copies, and must not believe that it has a standby.
		return answers, false, errDeparted
	}
	t.now, t.allHadOwners = now, t.allHadOwners || m.allHadOwners
	p := &t.partitions[m.partition]
	var answer Message
	t.update(p, func(p *partition) { answer = p.receive(m) })
	if answer.Kind != handoff.Consent { // a consent has already set owner, to a live owner or 0
		answer.owner = t.Owner(p.number)
	}
	if answer.Kind != 0 {
		answer.partition, answer.allHadOwners = p.number, t.allHadOwners
		answers = t.encoder.appendMessage(answers, &answer, now)
	}
	return answers, p.needsScanAfter(m.Kind), nil
}

// receive passes a message to the handler for its kind. If answer.Kind is 0, no answer is sent.
func (p *partition) receive(m *Message) (answer Message) {
	switch m.Kind {
	case handoff.Transfer:
		answer = p.receiveTransfer(m)
	case handoff.Accepted, handoff.Rejected, handoff.Forgotten:
		p.receiveTransferAnswer(m)

	case handoff.Claim:
		answer = p.receiveClaim(m)
	case handoff.Query:
		answer = p.receiveQuery(m)
	case handoff.Consent, handoff.OwnedHere, handoff.SendingHere, handoff.Outbid, handoff.OtherView:
		p.receiveClaimAnswer(m)

	case copyBuckets:
		answer.Kind = p.receiveCopy(&m.bucketCopy)
		p.updateActingOwner(m.From, m.position.term)
	case dropCopy:
		answer.Kind = p.receiveDrop(m.ancestry)
		p.updateActingOwner(m.From, m.position.term)
	case sendAgain:
		p.repeatCopy(m.From)
	case noRoom:
		p.replaceFullStandby(m.From)
	case otherOwner:
		p.postponeCopies(m.From)

	case sendReports:
		answer = p.receiveReports(m)
	case reportsCharged:
		p.receiveConfirmation(m)
	case notOwner:
		p.receiveNotOwner(m)

	case keepRetired:
		p.receiveRetired(m.retired)
	}
	return answer
}

// needsScanAfter reports whether receiving a message of the given kind may require sending one at
// once. It is usually false for copies, which are too frequent to scan all partitions for each.
func (p *partition) needsScanAfter(received handoff.Kind) bool {
	switch received {
	case copyBuckets, dropCopy, sendAgain, noRoom, otherOwner, sendReports:
		return len(p.siblings) > 0 || p.view.Leaving
	case handoff.Query: // otherwise two former owners would query each other in a tight loop
		return false
	case reportsCharged, notOwner: // the next request waits for its backoff
		return false
	case keepRetired:
		return false
	}
	return true // a transfer or a claim is in progress
}
