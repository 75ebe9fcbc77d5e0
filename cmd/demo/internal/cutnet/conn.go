package cutnet

import (
	"net"
	"os"
	"sync"
	"time"
)

// conn is one end of a TCP connection. During a split between the ends, nothing can be read.
type conn struct {
	net.Conn
	host   *Host
	remote string // the address of the other end
	once   sync.Once
	closed chan struct{}

	underWay chan segment // nil if the Net has no distances

	readMu sync.Mutex
	unread []byte // received from the operating system, and not read by the node yet

	mu       sync.Mutex
	deadline time.Time     // for reading
	moved    chan struct{} // closed, and replaced, when the deadline changes
}

// newConn registers a connection of the host.
func (h *Host) newConn(c net.Conn) (net.Conn, error) {
	if err := h.add(c); err != nil {
		return nil, err
	}
	wrapped := &conn{Conn: c, host: h, remote: c.RemoteAddr().String(), closed: make(chan struct{}), moved: make(chan struct{})}
	if h.net.roundTrip > 0 {
		wrapped.underWay = make(chan segment, window)
		go wrapped.deliver()
	}
	return wrapped, nil
}

// Read implements net.Conn. During a split, Read keeps received bytes, and also the end of the
// connection, until the split is over.
func (c *conn) Read(b []byte) (int, error) {
	defer c.host.hold()
	c.readMu.Lock()
	defer c.readMu.Unlock()
	if len(c.unread) == 0 {
		n, err := c.Conn.Read(b)
		if n == 0 || err != nil && os.IsTimeout(err) {
			return n, c.waitForHeal(err)
		}
		c.unread = append(c.unread[:0], b[:n]...)
	}
	if err := c.waitForHeal(nil); err != nil {
		return 0, err
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// waitForHeal waits until no split separates the ends, and returns err. If the deadline passes
// or the connection is closed in the meantime, waitForHeal returns another error.
func (c *conn) waitForHeal(err error) error {
	for {
		separated, changed := c.host.net.separated(c.host.name, c.remote)
		if !separated {
			return err
		}
		c.mu.Lock()
		deadline, moved := c.deadline, c.moved
		c.mu.Unlock()
		var expired <-chan time.Time
		if !deadline.IsZero() {
			expired = time.After(time.Until(deadline))
		}
		select {
		case <-changed:
		case <-moved:
		case <-expired:
			return os.ErrDeadlineExceeded
		case <-c.closed:
			return net.ErrClosed
		case <-c.host.killed:
			return net.ErrClosed
		}
	}
}

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error {
	c.moveDeadline(t)
	return c.Conn.SetDeadline(t)
}

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error {
	c.moveDeadline(t)
	return c.Conn.SetReadDeadline(t)
}

func (c *conn) moveDeadline(t time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deadline = t
	close(c.moved)
	c.moved = make(chan struct{})
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.host.hold() // the timers of a frozen node still fire
	c.once.Do(func() {
		close(c.closed)
		c.host.remove(c.Conn)
	})
	if c.underWay != nil {
		return c.Conn.SetReadDeadline(time.Now()) // deliver closes the socket
	}
	return c.Conn.Close()
}
