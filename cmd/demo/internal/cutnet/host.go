package cutnet

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
)

// Host is the network of one replica. Host implements cluster.Network, and is safe for
// concurrent use.
type Host struct {
	net    *Net
	name   string
	thawed atomic.Pointer[chan struct{}] // closed by Thaw; nil unless the host is frozen

	mu      sync.Mutex
	sockets map[io.Closer]bool // open sockets; nil after Kill
	killed  chan struct{}      // closed by Kill
}

// Host adds a host to the network. The name must be unique among live hosts.
func (n *Net) Host(name, zone string) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.zones[name] = zone
	return &Host{net: n, name: name, sockets: map[io.Closer]bool{}, killed: make(chan struct{})}
}

// Kill closes all sockets of the host. The host can't open sockets afterwards.
func (h *Host) Kill() {
	h.mu.Lock()
	sockets := h.sockets
	h.sockets = nil
	if sockets != nil {
		close(h.killed)
	}
	h.mu.Unlock()
	for s := range sockets {
		if t, ok := s.(*net.TCPConn); ok {
			_ = t.SetLinger(0) // the peer gets a reset
		}
		_ = s.Close()
	}
}

// track registers a socket so that Kill closes it. If the host was already killed, track closes the
// socket and returns an error.
func (h *Host) track(s io.Closer) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.sockets == nil {
		_ = s.Close()
		return net.ErrClosed
	}
	h.sockets[s] = true
	return nil
}

func (h *Host) untrack(s io.Closer) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.sockets, s)
}

// listen opens a TCP listener, and records that its address belongs to h.
func (h *Host) listen(bind string) (net.Listener, error) {
	l, err := net.Listen("tcp", bind)
	if err != nil {
		return nil, err
	}
	if err := h.track(l); err != nil {
		return nil, err
	}
	h.net.setHost(l.Addr().String(), h.name)
	return &listener{Listener: l, host: h, closed: make(chan struct{})}, nil
}

// Dial implements cluster.Network. Dial to the other side of a split waits until the split or
// ctx ends.
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	h.waitForThaw()
	for separated, changed := h.net.separated(h.name, address); separated; separated, changed = h.net.separated(h.name, address) {
		select {
		case <-changed:
		case <-h.killed:
			return nil, net.ErrClosed
		case <-ctx.Done():
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: ctx.Err()}
		}
	}
	var d net.Dialer
	c, err := d.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	h.net.setHost(c.LocalAddr().String(), h.name)
	return h.newConn(c)
}

// listener accepts the connections of a host.
type listener struct {
	net.Listener
	host   *Host
	once   sync.Once
	closed chan struct{}
}

// Accept implements net.Listener. On a killed host, Accept waits for Close instead of failing. The
// node's goroutines still run, and would otherwise react to an error that a crashed process never sees.
func (l *listener) Accept() (net.Conn, error) {
	for {
		accepted, err := l.Listener.Accept()
		l.host.waitForThaw()
		if err != nil {
			select {
			case <-l.host.killed:
				<-l.closed
				return nil, net.ErrClosed
			default:
				return nil, err
			}
		}
		if c, err := l.host.newConn(accepted); err == nil {
			return c, nil
		}
	}
}

// Close implements net.Listener.
func (l *listener) Close() error {
	l.once.Do(func() {
		close(l.closed)
		l.host.untrack(l.Listener)
	})
	return l.Listener.Close()
}
