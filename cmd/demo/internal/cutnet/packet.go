package cutnet

import (
	"bytes"
	"errors"
	"net"
	"sync"
	"time"
)

// Open implements cluster.Network.
func (h *Host) Open(bind string) (net.Listener, net.PacketConn, error) {
	const tries = 10 // a free port for TCP may be taken for UDP
	for try := 1; ; try++ {
		l, err := h.listen(bind)
		if err != nil {
			return nil, nil, err
		}
		u, err := net.ListenPacket("udp", l.Addr().String())
		if err == nil {
			err = h.track(u)
		}
		if err == nil {
			return l, &packetConn{PacketConn: u, host: h, closed: make(chan struct{})}, nil
		}
		_ = l.Close()
		if try == tries {
			return nil, nil, err
		}
	}
}

// packetConn sends and receives the packets of a host.
type packetConn struct {
	net.PacketConn
	host   *Host
	once   sync.Once
	closed chan struct{}
}

// ReadFrom implements net.PacketConn. On a killed host, ReadFrom waits for Close instead of failing. The
// node's goroutines still run, and would otherwise react to an error that a crashed process never sees.
func (p *packetConn) ReadFrom(b []byte) (int, net.Addr, error) {
	n, from, err := p.PacketConn.ReadFrom(b)
	p.host.waitForThaw()
	if errors.Is(err, net.ErrClosed) {
		<-p.closed
	}
	return n, from, err
}

// WriteTo implements net.PacketConn. A packet that can't arrive is lost without an error.
func (p *packetConn) WriteTo(b []byte, to net.Addr) (int, error) {
	p.host.waitForThaw()
	select {
	case <-p.host.killed:
		return len(b), nil
	default:
	}
	if separated, _ := p.host.net.separated(p.host.name, to.String()); separated {
		return len(b), nil
	}
	if delay := p.host.net.delay(p.host.name, to.String()); delay > 0 {
		packet := bytes.Clone(b)
		time.AfterFunc(delay, func() { _, _ = p.PacketConn.WriteTo(packet, to) })
		return len(b), nil
	}
	return p.PacketConn.WriteTo(b, to)
}

// Close implements net.PacketConn.
func (p *packetConn) Close() error {
	p.once.Do(func() {
		close(p.closed)
		p.host.untrack(p.PacketConn)
	})
	return p.PacketConn.Close()
}
