package membership

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"
	"google.golang.org/protobuf/proto"

	"github.com/shoal-dev/shoal/cluster/internal/port"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/pb"
)

// gossipPort is memberlist's transport. It sends to the current address in a member's metadata,
// because memberlist itself keeps a member's first address forever.
type gossipPort struct {
	*port.Port
	m *Membership
}

// WriteToAddress sends a message to a member.
func (p gossipPort) WriteToAddress(message []byte, to memberlist.Address) (time.Time, error) {
	p.m.tunnelIfNeeded(message, to.Name)
	return p.Port.WriteToAddress(message, p.m.known.locate(to))
}

// DialAddressTimeout connects to a member or a seed.
func (p gossipPort) DialAddressTimeout(to memberlist.Address, timeout time.Duration) (net.Conn, error) {
	if attempt, isJoin := p.m.joins.Load(to.Name); isJoin {
		return attempt.(*joinAttempt).watch(p.Port.DialTimeout(to.Addr, timeout))
	}
	return p.Port.DialAddressTimeout(p.m.known.locate(to), timeout)
}

const (
	// tunnelKind is the kind of a call that carries a memberlist message.
	tunnelKind = uint8(pb.CallKind_CALL_GOSSIP)
	// tunnelTimeout bounds a tunneled call. It leaves time to open a connection; a message that
	// took longer would be stale.
	tunnelTimeout = time.Second
)

// tunnelIfNeeded also sends a gossip message over TCP, as a call, if UDP to or from the node may be
// blocked. It ignores errors, because gossip tolerates lost messages.
func (m *Membership) tunnelIfNeeded(message []byte, node string) {
	_, id, _ := port.ParseNodeName(node)
	state, roster := m.port.TunnelTo(id), m.Roster()
	if state == port.NoTunnel || roster == nil {
		return
	}
	member := roster.ByID(replica.Incarnation(id))
	if member == nil || member.Peer == nil {
		return
	}
	payload := pb.Append(nil, &pb.TunneledGossip{Message: message, BothWays: state == port.TunnelBothWays})
	m.config.Go("tunneling gossip", func() {
		ctx, cancel := m.config.Lag.WithTimeout(m.ctx, tunnelTimeout)
		defer cancel()
		_, _ = member.Peer.Call(ctx, tunnelKind, payload)
	})
}

// receiveTunneled handles a tunnelKind call by passing its message to memberlist.
func (m *Membership) receiveTunneled(ctx context.Context, from uint64, payload []byte) error {
	var w pb.TunneledGossip
	if err := proto.Unmarshal(payload, &w); err != nil {
		return fmt.Errorf("cluster: tunneled gossip: %w", err)
	}
	if len(w.Message) == 0 {
		return errors.New("cluster: a tunneled message is empty")
	}
	address, _ := netip.ParseAddrPort(m.known.state(replica.Incarnation(from)).address) // only for logs
	m.port.ReceiveTunneled(ctx, from, net.UDPAddrFromAddrPort(address), w.BothWays, w.Message)
	return nil
}
