package ownership

import (
	"context"
	"fmt"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/partition"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/pb"
)

// CallKind identifies this package's calls between replicas, so that they reach HandleCall.
const CallKind = uint8(pb.CallKind_CALL_PARTITIONS)

const (
	// A call times out after callTimeout plus timeoutPerByte for each byte. Giving up sooner and calling again
	// wouldn't be faster, because TCP already retransmits lost packets. And with a timeout below the
	// round-trip time, no call would ever succeed.
	callTimeout    = 2 * time.Second
	timeoutPerByte = time.Microsecond
	// maxAnswerBytes is the size at which a batch of answers is full.
	maxAnswerBytes = 256 << 10
)

// send sends a batch and handles the answers.
func (o *Ownership) send(ctx context.Context, to replica.Incarnation, batch []byte) error {
	began := o.Now()
	answers, err := o.Call(ctx, to, CallKind, batch, callTimeout+time.Duration(len(batch))*timeoutPerByte)
	if err == nil {
		_, err = o.receiveBatch(to, answers)
	}
	o.mu.Lock()
	o.table.CallEnded(to, began, err != nil)
	o.mu.Unlock()
	if err != nil {
		o.Log.Debug("a call about partitions failed", "error", err)
	}
	return err
}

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
	// The ages in a batch are relative to its arrival, so read the clock now, and not later under the lock.
	// So the Table and the store may get a time that is slightly older than one that they have already
	// seen. The store never lets its own time run backwards.
	now := o.Now()
	messages, err := partition.DecodeBatch(batch, from, o.Self, now)
	if err := o.SkipUnreadable(err); err != nil {
		return nil, fmt.Errorf("ownership: %w", err)
	}
	answers := partition.NewBatch(from)
	needsScan := false
	defer func() { // wake moveLoop only once per batch, because it scans all partitions
		if needsScan {
			o.movesDue.Send()
		}
	}()
	for i := range messages {
		if len(answers) > maxAnswerBytes {
			break
		}
		var isDue bool
		answers, isDue, err = o.receive(answers, &messages[i], now)
		needsScan = needsScan || isDue
		if err != nil {
			return answers, fmt.Errorf("ownership: %w", err)
		}
	}
	return answers, nil
}

func (o *Ownership) receive(answers []byte, m *partition.Message, now clock.Instant) (_ []byte, isDue bool, _ error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.table.Receive(answers, m, now)
}
