package port

import (
	"bytes"
	"context"
	"net"
	"time"

	"github.com/hashicorp/memberlist"
)

// A firewall may let only TCP pass. memberlist then probes over new connections, but spreads no
// updates and refutes no suspicion. So package membership has a tunnel to each member: a connection
// that stays open. While datagrams may get lost, each message also goes through the tunnel.
//
//	condition for a member                                                         state
//	no datagram has come since the last gossip stream, opened by either end        TunnelBothWays
//	a message with TunnelBothWays has come, and fewer than 3 datagrams since then  TunnelOneWay
//	otherwise                                                                      NoTunnel
//
// Only messages in the state TunnelBothWays ask the other end to use its tunnel too. If all tunneled
// messages did, two replicas would keep each other's tunnels open after UDP works again.

// Tunnel says whether gossip to a member must also be sent over TCP, because UDP may be blocked.
type Tunnel uint8

// The states of a tunnel.
const (
	NoTunnel       Tunnel = iota
	TunnelOneWay          // datagrams may not be reaching the member
	TunnelBothWays        // datagrams may not be reaching the local replica either
)

// datagramsToCloseTunnel is how many datagrams must arrive from a member, with no new request for a
// tunnel, to end TunnelOneWay. A single datagram would prove nothing: the member sends each tunneled
// message as a datagram too, so the request itself would close the tunnel.
const datagramsToCloseTunnel = 3

// tunnel is the state of the tunnel to a member.
type tunnel struct {
	lacksDatagram bool // no datagram has arrived since the last gossip stream
	datagramsLeft int  // datagrams that must still arrive to end TunnelOneWay
	// tunneledWithoutUDP counts the messages that arrived through the tunnel while the last
	// datagram was older than maxDatagramAge.
	tunneledWithoutUDP int
	lastDatagram       time.Time
}

func (t *tunnel) recordDatagram() {
	*t = tunnel{datagramsLeft: max(t.datagramsLeft-1, 0), lastDatagram: time.Now()}
}

// minTunneledToWarn is how many tunneled messages must arrive without a datagram in between before
// the port warns that UDP is blocked.
const minTunneledToWarn = 10

// TunnelTo returns the state of the tunnel to an incarnation.
func (p *Port) TunnelTo(incarnation uint64) Tunnel {
	switch t := p.remoteOf(incarnation).tunnel; {
	case t.lacksDatagram:
		return TunnelBothWays
	case t.datagramsLeft > 0:
		return TunnelOneWay
	}
	return NoTunnel
}

// ReceiveTunneled passes a copy of a tunneled message to memberlist, as if it had arrived in a
// datagram. bothWays says that the tunnel has the state TunnelBothWays at the member.
func (p *Port) ReceiveTunneled(ctx context.Context, incarnation uint64, from net.Addr, bothWays bool, message []byte) {
	tunneled := 0
	p.updateRemote(incarnation, func(r *remote) {
		if bothWays {
			r.tunnel.datagramsLeft = datagramsToCloseTunnel
		}
		// Count the message only after a long gap in datagrams. In an overload, many tunneled
		// messages can arrive in a row although UDP works.
		if time.Since(r.tunnel.lastDatagram) > maxDatagramAge {
			r.tunnel.tunneledWithoutUDP++
		}
		tunneled = r.tunnel.tunneledWithoutUDP
	})
	if tunneled == minTunneledToWarn {
		_, port, _ := net.SplitHostPort(p.Addr().String())
		p.config.Log.Warn("a member reaches this replica over TCP, but not over UDP; allow UDP traffic to the same port, or gossip takes more time and CPU",
			"port", port, "member", from.String())
	}
	select {
	case p.packets <- &memberlist.Packet{Buf: bytes.Clone(message), From: from, Timestamp: time.Now()}:
	case <-ctx.Done():
	}
}

// OpenTunnel enables the tunnel to an incarnation until a datagram arrives from it. The port calls
// it for each gossip stream, because memberlist falls back to a stream when a UDP probe goes
// unanswered.
func (p *Port) OpenTunnel(incarnation uint64) {
	p.updateRemote(incarnation, func(r *remote) { r.tunnel.lacksDatagram = true })
}
