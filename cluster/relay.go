package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
)

// relayKind is the kind of a call that a third replica passes on. The payload has the receiver, the sender,
// the kind and the payload of the original call.
const relayKind uint8 = 'r'

const relayHeader = 8 + 8 + 1

// callSlots sends a call of package slots to another replica. After an error, or without an answer after
// half of the time, a third replica passes the call on. Otherwise a replica without a connection to the
// owner would lose its slots.
func (n *Node) callSlots(to replica.Incarnation, kind uint8, payload []byte) ([]byte, error) {
	if m := n.member(to); m == nil || m.Peer == nil {
		return n.call(n.ctx, to, kind, payload) // the error
	}
	ctx, cancel := context.WithTimeout(n.ctx, n.config.RequestTimeout)
	defer cancel()
	direct, stop := context.WithCancel(ctx)
	relayed := make(chan []byte, 1)
	n.background("relaying a call", func() {
		defer close(relayed)
		if idle.Sleep(direct, n.config.RequestTimeout/2); ctx.Err() != nil {
			return
		}
		if answer, err := n.callThird(ctx, to, kind, payload); err == nil {
			relayed <- answer
			stop()
		}
	})
	answer, err := n.call(direct, to, kind, payload)
	if err == nil {
		return answer, nil
	}
	stop() // ask the third replica now
	if answer, ok := <-relayed; ok {
		return answer, nil
	}
	return nil, err
}

// callThird asks a third replica to pass a call on.
func (n *Node) callThird(ctx context.Context, to replica.Incarnation, kind uint8, payload []byte) ([]byte, error) {
	third := n.third(to, rand.IntN(1<<16)) // perhaps the next choice has a connection
	if third == nil {
		return nil, errors.New("cluster: no third replica")
	}
	b := binary.BigEndian.AppendUint64(make([]byte, 0, relayHeader+len(payload)), uint64(to))
	b = append(binary.BigEndian.AppendUint64(b, uint64(n.slots.Self)), kind)
	return n.call(ctx, third.ID, relayKind, append(b, payload...))
}

// relay passes a call on, or answers the call if this replica is the receiver.
func (n *Node) relay(ctx context.Context, payload []byte) ([]byte, error) {
	if len(payload) < relayHeader {
		return nil, errors.New("cluster: a relayed call without a header")
	}
	to, from := binary.BigEndian.Uint64(payload), binary.BigEndian.Uint64(payload[8:])
	if replica.Incarnation(to) != n.slots.Self {
		return n.call(ctx, replica.Incarnation(to), relayKind, payload)
	}
	return n.slots.HandleCall(replica.Incarnation(from), payload[relayHeader-1], payload[relayHeader:], n.now())
}
