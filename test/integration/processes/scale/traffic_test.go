package main

import (
	"context"
	"net"
	"sync/atomic"

	"github.com/shoal-dev/shoal/cluster"
)

// meter counts the traffic of all nodes. Connections are counted where they were dialed, in both
// directions.
type meter struct{ packets, packetBytes, writes, streamBytes atomic.Int64 }

// traffic has the counts of a meter.
type traffic struct {
	packets, packetBytes int64 // UDP: most of the gossip
	writes, streamBytes  int64 // TCP: requests, copies, transfers and some gossip
}

func (m *meter) read() traffic {
	return traffic{m.packets.Load(), m.packetBytes.Load(), m.writes.Load(), m.streamBytes.Load()}
}

// since returns the traffic after an earlier reading.
func (t traffic) since(earlier traffic) traffic {
	return traffic{t.packets - earlier.packets, t.packetBytes - earlier.packetBytes, t.writes - earlier.writes, t.streamBytes - earlier.streamBytes}
}

// meteredNetwork is a network with a meter.
type meteredNetwork struct {
	cluster.Network
	meter *meter
}

func (n meteredNetwork) Open(bind string) (net.Listener, net.PacketConn, error) {
	l, p, err := n.Network.Open(bind)
	return l, meteredPackets{p, n.meter}, err
}

func (n meteredNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return meteredConn{c, &n.meter.writes, &n.meter.streamBytes}, nil
}

type meteredPackets struct {
	net.PacketConn
	meter *meter
}

func (p meteredPackets) WriteTo(b []byte, to net.Addr) (int, error) {
	p.meter.packets.Add(1)
	p.meter.packetBytes.Add(int64(len(b)))
	return p.PacketConn.WriteTo(b, to)
}

// meteredConn counts reads and writes, and their bytes.
type meteredConn struct {
	net.Conn
	calls, bytes *atomic.Int64
}

func (c meteredConn) Write(b []byte) (int, error) { return c.count(c.Conn.Write(b)) }
func (c meteredConn) Read(b []byte) (int, error)  { return c.count(c.Conn.Read(b)) }

func (c meteredConn) count(n int, err error) (int, error) {
	if n > 0 {
		c.calls.Add(1)
		c.bytes.Add(int64(n))
	}
	return n, err
}
