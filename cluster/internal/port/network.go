package port

import (
	"context"
	"fmt"
	"net"
)

// Network opens the sockets of a replica.
type Network interface {
	// Open opens a port for TCP and UDP at host:port. Port 0 takes any number that is free for
	// both.
	Open(bind string) (net.Listener, net.PacketConn, error)
	// Dial connects to the port of another replica over TCP.
	Dial(ctx context.Context, address string) (net.Conn, error)
}

// osNetwork is the network of the operating system.
type osNetwork struct{}

const (
	// listenTries is how many ephemeral ports Open tries, because a port that is free for TCP may
	// be taken for UDP.
	listenTries = 10
	// udpBufferBytes is the requested size of the UDP receive buffer, enough for bursts in large
	// clusters. The kernel may grant less.
	udpBufferBytes = 2 << 20
)

func (osNetwork) Open(bind string) (net.Listener, net.PacketConn, error) {
	want, err := net.ResolveTCPAddr("tcp", bind)
	if err != nil {
		return nil, nil, err
	}
	for try := 1; ; try++ {
		l, err := net.ListenTCP("tcp", want)
		if err != nil {
			return nil, nil, fmt.Errorf("TCP: %w", err)
		}
		u, err := net.ListenUDP("udp", &net.UDPAddr{IP: want.IP, Port: l.Addr().(*net.TCPAddr).Port, Zone: want.Zone})
		if err == nil {
			_ = u.SetReadBuffer(udpBufferBytes)
			return l, u, nil
		}
		_ = l.Close()
		if want.Port != 0 || try == listenTries {
			return nil, nil, fmt.Errorf("UDP: %w", err)
		}
	}
}

func (osNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}
