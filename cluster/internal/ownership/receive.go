package ownership

import (
	"context"
	"fmt"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
)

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
	if err != nil {
		return nil, fmt.Errorf("ownership: %w", err)
	}
	answers := newBatch(nil, from)
	hasMoves := false
	defer func() { // once for the batch, because moveLoop looks at all partitions
		if hasMoves {
			o.moves.Send()
		}
	}()
	for _, m := range messages {
		if len(answers) > maxBatch {
			break
		}
		hasMoves = hasMoves || m.Kind < copyBuckets
		answer, err := o.receive(&m, now)
		if err != nil {
			return answers, fmt.Errorf("ownership: partition %d: %w", m.partition, err)
		}
		if answer.Kind != 0 {
			answers = appendMessage(answers, &answer, now)
		}
	}
	return answers, nil
}

// receive handles a message. The kind of the answer may be 0: no answer.
func (o *Ownership) receive(m *message, now int64) (answer message, err error) {
	o.lock()
	defer o.mu.Unlock()
	if o.hasDeparted(m.From) {
		return message{}, nil
	}
	i, done := m.partition, true
	o.update(i, now, func(p *partition, b buckets) {
		isOwner := p.handoff.State() == handoff.Owned
		switch {
		case m.Kind == copyBuckets:
			done, err = p.receiveCopy(&m.snapshot, b)
		case m.Kind == dropCopy:
			done, err = p.dropCopy(m.position, b)
		case m.Kind == sendAgain:
			o.repeatCopy(i, m.From)
		case m.Kind == sendReports && isOwner:
			p.keepSaved(m.saved...)
			p.restoreSaved(b)
			answer.Kind, answer.position, answer.past = reportsCharged, p.position, p.past
			for _, r := range m.reports {
				o.metrics.Reported += p.receiveReport(r, b)
			}
			answer.lastReports.raise(m.From, p.lastReports[m.From])
		case m.Kind == sendReports:
			answer.Kind = notOwner
		case m.Kind == reportsCharged:
			p.notes.acknowledge(m.lastReports[o.Self])
			p.pace.acknowledged = now
			p.saved = p.savedBeyond(m.history())
			p.pace.lacksSaved = len(p.saved) > 0
		case m.Kind != notOwner:
			answer, err = o.receiveMove(p, m, b)
		}
	})
	if !done {
		answer.Kind = sendAgain
	}
	switch m.Kind {
	case handoff.Rejected:
		o.partitions[i].pace.transfer = now + int64(moveInterval)
	case copyBuckets, dropCopy, handoff.OwnedHere:
		o.Redirect(i, m.From)
	case notOwner, handoff.SendingHere:
		o.Redirect(i, m.owner)
	}
	answer.partition, answer.owner = i, o.Owner(i)
	return answer, err
}
