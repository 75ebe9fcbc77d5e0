package cutnet

import (
	"net"
	"os"
	"sync"
	"time"
)

// conn is one end of a TCP connection. Reads block while a split separates the ends.
type conn struct {
	net.Conn
	host   *Host
	remote string // the address of the other end
	once   sync.Once
	closed chan struct{}

	inFlight chan segment // delayed writes; nil if the Net simulates no latency

	readMu sync.Mutex
	unread []byte // bytes read from the socket but not yet returned by Read

	mu              sync.Mutex
	deadline        time.Time     // read deadline
	deadlineChanged chan struct{} // closed, and replaced, when the deadline changes
}

// newConn wraps c, and registers it so that Kill closes it.
func (h *Host) newConn(c net.Conn) (net.Conn, error) {
	if err := h.track(c); err != nil {
		return nil, err
	}
	wrapped := &conn{Conn: c, host: h, remote: c.RemoteAddr().String(), closed: make(chan struct{}), deadlineChanged: make(chan struct{})}
	if h.net.roundTrip > 0 {
		wrapped.inFlight = make(chan segment, maxInFlight)
		go wrapped.deliver()
	}
	return wrapped, nil
}

// Read implements net.Conn. During a split, it withholds received bytes, and even EOF, until the
// split heals.
func (c *conn) Read(b []byte) (int, error) {
	defer c.host.waitForThaw()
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

// waitForHeal waits until no split separates the two ends of the connection, and then returns err
// unchanged. If the read deadline passes or the connection is closed in the meantime, it returns
// os.ErrDeadlineExceeded or net.ErrClosed instead.
func (c *conn) waitForHeal(err error) error {
	for {
		separated, changed := c.host.net.separated(c.host.name, c.remote)
		if !separated {
			return err
		}
		c.mu.Lock()
		deadline, moved := c.deadline, c.deadlineChanged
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
	c.recordReadDeadline(t)
	return c.Conn.SetDeadline(t)
}

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error {
	c.recordReadDeadline(t)
	return c.Conn.SetReadDeadline(t)
}

func (c *conn) recordReadDeadline(t time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deadline = t
	close(c.deadlineChanged)
	c.deadlineChanged = make(chan struct{})
}

// Close implements net.Conn.
func (c *conn) Close() error {
	// A frozen node's timers still fire, and may call Close. A stopped process can't close a socket, so
	// the peer must not notice that before the thaw.
	c.host.waitForThaw()
	c.once.Do(func() {
		close(c.closed)
		c.host.untrack(c.Conn)
	})
	if c.inFlight != nil {
		// Only unblock Read. deliver closes the socket once it has written the delayed segments.
		return c.Conn.SetReadDeadline(time.Now())
	}
	return c.Conn.Close()
}
