package port

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"testing"
	"time"
)

// fakeListener accepts connections from the given hosts.
type fakeListener struct {
	net.Listener
	hosts []string
}

type fakeConn struct {
	net.Conn
	from string
}

func (c fakeConn) RemoteAddr() net.Addr {
	a, _ := net.ResolveTCPAddr("tcp", c.from)
	return a
}

func (c fakeConn) Close() error { return nil }

func (l *fakeListener) Accept() (net.Conn, error) {
	if len(l.hosts) == 0 {
		return nil, net.ErrClosed
	}
	c := fakeConn{from: l.hosts[0]}
	l.hosts = l.hosts[1:]
	return c, nil
}

// gRPC clears the deadline after its handshake. Without its own, memberlist could wait forever.
func TestGossipKeepsItsDeadline(t *testing.T) {
	conn, peer := net.Pipe()
	defer peer.Close()
	accepted := &acceptedConn{limitedConn: &limitedConn{Conn: conn}}
	accepted.dispatched.Store(true)
	_ = conn.SetDeadline(time.Unix(1, 0))
	_ = accepted.SetDeadline(time.Time{})
	go peer.Write([]byte{0})
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Read() = %v, want %v", err, os.ErrDeadlineExceeded)
	}
}

func TestConnectionsAreLimited(t *testing.T) {
	hosts := func(n int, format string) (all []string) {
		for i := range n {
			all = append(all, fmt.Sprintf(format, i/250, i%250))
		}
		return all
	}
	for _, tt := range []struct {
		name   string
		hosts  []string
		admit  bool
		closed int
		first  int // of the connections that were closed
	}{
		{"few strangers", hosts(maxUnauthenticated, "10.0.%d.%d:1"), false, 0, 0},
		{"many strangers", hosts(maxUnauthenticated+5, "10.0.%d.%d:1"), false, 5, 0},
		{"strangers of one host", append([]string{"10.0.0.1:1"}, hosts(maxUnauthenticatedPerHost+3, "10.0.0.2:1%d%03d")...), false, 3, 1},
		{"strangers of one IPv6 host", append([]string{"10.0.0.1:1"}, hosts(maxUnauthenticatedPerHost+3, "[2001:db8::%d:%d]:1")...), false, 3, 1},
		{"a member among strangers of many hosts", slices.Concat([]string{"10.0.0.1:1"}, hosts(128, "10.0.0.2:1%d%03d"), hosts(100, "10.0.0.3:1%d%03d"), hosts(maxUnauthenticated-226, "10.1.%d.%d:1")), false, 3, 1},
		{"many members", hosts(maxConns, "10.0.%d.%d:1"), true, 0, 0},
		{"too many connections", hosts(maxConns+1, "10.0.%d.%d:1"), true, 1, maxConns},
	} {
		l := &connLimit{Listener: &fakeListener{hosts: tt.hosts}}
		var all []*limitedConn
		for {
			conn, err := l.Accept()
			if err != nil {
				break
			}
			c := conn.(*acceptedConn).limitedConn
			all = append(all, c)
			if tt.admit {
				l.markAuthenticated(c)
			}
		}
		closed := len(tt.hosts) - len(all) // closed at once
		for i, c := range all {
			if c.closed && i >= tt.first && i < tt.first+tt.closed {
				closed++
			}
		}
		if closed != tt.closed || l.open != len(tt.hosts)-tt.closed {
			t.Errorf("%s: %d of the oldest connections closed, %d open, want %d closed", tt.name, closed, l.open, tt.closed)
		}
		for _, c := range all {
			_ = c.Close()
			_ = c.Close()
		}
		if l.open != 0 || len(l.unauthenticated) != 0 {
			t.Errorf("%s: %d connections and %d strangers after all are closed", tt.name, l.open, len(l.unauthenticated))
		}
	}
}

// After its hello a member is no stranger, so a flood of connections can't evict it.
func TestMemberIsNoStranger(t *testing.T) {
	simulate(t, func(s *simulation) {
		a, b := s.open(1, nil), s.open(2, nil)
		conn, err := a.DialAddressTimeout(b.address, time.Second)
		if err != nil {
			s.Fatal(err)
		}
		defer conn.Close()
		defer (<-b.StreamCh()).Close()
		b.connLimit.mu.Lock()
		defer b.connLimit.mu.Unlock()
		if n := len(b.unauthenticated); n > 0 {
			s.Errorf("%d strangers, want 0", n)
		}
	})
}
