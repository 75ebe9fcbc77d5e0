package ownership

import (
	"context"
	"errors"
	"fmt"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/pb"
)

// CallKind is the kind of all calls of this package.
const CallKind = uint8(pb.CallKind_CALL_PARTITIONS)

var errDeparted = errors.New("the sender is no member any more")

// HandleCall answers a call of another replica.
func (o *Ownership) HandleCall(_ context.Context, from replica.Incarnation, kind uint8, payload []byte) ([]byte, error) {
	if kind != CallKind {
		return nil, fmt.Errorf("ownership: unknown kind of call %d", kind)
	}
	return o.receiveBatch(from, payload)
}

// receiveBatch handles a batch of messages, and returns a batch of answers. If the answers become
// too long, receiveBatch ignores the rest, and the sender repeats the messages.
func (o *Ownership) receiveBatch(from replica.Incarnation, batch []byte) ([]byte, error) {
	now := o.Now()
	messages, err := decodeBatch(batch, from, o.Self, now)
	if err := o.skipUnreadable(err); err != nil {
		return nil, fmt.Errorf("ownership: %w", err)
	}
	answers := newBatch(from)
	needsPass := false
	defer func() { // once for the batch, because a pass looks at all partitions
		if needsPass {
			o.moves.Send()
		}
	}()
	for _, m := range messages {
		if len(answers) > maxBatch {
			break
		}
		answer, hasWork, err := o.receive(&m, now)
		needsPass = needsPass || hasWork
		if err := o.skipUnreadable(err); err != nil {
			return answers, fmt.Errorf("ownership: partition %d: %w", m.partition, err)
		}
		if answer.Kind != 0 {
			answers = appendMessage(answers, &answer, now)
		}
	}
	return answers, nil
}

// receive handles a message. An answer of kind 0 is none. hasWork says that moveLoop should make a
// pass soon.
func (o *Ownership) receive(m *message, now clock.Instant) (answer message, hasWork bool, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.hasDeparted(m.From) {
		// The sender may live, and still count on us. It must not take its copy for delivered.
		return message{}, false, errDeparted
	}
	i := m.partition
	o.allHadOwners = o.allHadOwners || m.allHadOwners
	o.update(i, now, func(p *partition, b buckets) { answer, err = o.handle(p, m, b) })
	p := &o.partitions[i]
	if m.Kind == handoff.Rejected { // after update, which resets the timing of a new ownership
		p.timing.transfer = now.Add(moveInterval)
	}
	answer.partition, answer.owner, answer.allHadOwners = i, o.Owner(i), o.allHadOwners
	isMove := m.Kind < copyBuckets
	isNewStray := len(p.strays) > 0 && m.Kind != reportsCharged && m.Kind != notOwner
	return answer, isMove || isNewStray || p.room.heir != 0, err
}

// handle passes a message to the rule for its kind.
func (o *Ownership) handle(p *partition, m *message, b buckets) (answer message, err error) {
	switch m.Kind {
	case handoff.Transfer:
		return o.receiveTransfer(p, m, b)
	case handoff.Accepted, handoff.Rejected, handoff.Forgotten:
		o.receiveTransferAnswer(p, m, b.now())

	case handoff.Claim:
		answer = o.receiveClaim(p, m, b)
	case handoff.Query:
		answer.Message, _ = p.handoff.Receive(o.members, m.Message)
	case handoff.Consent, handoff.OwnedHere, handoff.SendingHere, handoff.Outbid, handoff.OtherView:
		err = o.receiveClaimAnswer(p, m, b)

	case copyBuckets:
		answer.Kind, err = p.receiveCopy(&m.bucketCopy, b)
		o.noteSender(m.partition, m.From)
	case dropCopy:
		answer.Kind = p.dropCopy(m.lineage, b)
		o.noteSender(m.partition, m.From)
	case sendAgain:
		o.repeatCopy(m.partition, m.From)
	case noRoom:
		o.replaceFullStandby(p, m.From, b.now())

	case sendReports:
		answer = o.receiveReports(p, m, b)
	case reportsCharged:
		p.receiveConfirmation(m, o.members.Leaving, b)
	case notOwner:
		if m.isSafe && !p.isOwned() { // the member has taken a deposit
			p.strays, p.custody = nil, custody{}
		}
		o.Redirect(m.partition, m.owner)
	}
	return answer, err
}
