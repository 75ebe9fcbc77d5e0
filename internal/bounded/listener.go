package bounded

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// writeTimeout applies to each write to a connection. A timeout for the whole response would also count
	// the time that a request waits in the queue of a leaky bucket, and would cut off a legitimate wait.
	writeTimeout = 10 * time.Second
	// evictionTimeout is how long a listener waits for an evicted connection to end, before it
	// evicts another.
	evictionTimeout = 100 * time.Millisecond
)

// MaxConnections returns a limit on connections: the process's limit on open files divided by n, but at least
// 1, and no more than the argument most.
func MaxConnections(most, n int) int {
	return int(max(1, min(uint64(most), fileLimit()/uint64(n))))
}

// Listener returns a listener that allows at most n open connections, plus one that Accept holds
// back until another closes.
//
// A connection over the limit evicts the connection that has been idle longest. If it had to wait
// instead, an attacker could lock everybody out with idle connections. An evicted connection counts
// toward the limit until the server is done with it, which also bounds the running handlers.
func Listener(l net.Listener, n int) net.Listener {
	return &listener{Listener: l, sem: make(chan struct{}, n), closed: make(chan struct{}), conns: map[*conn]bool{}}
}

type listener struct {
	net.Listener
	sem       chan struct{} // semaphore, held by each connection until the server closes it
	eventSeq  atomic.Uint64 // sequence number of the last read or write on any connection
	closed    chan struct{}
	closeOnce sync.Once

	mu    sync.Mutex
	conns map[*conn]bool // open connections that weren't evicted
}

func (l *listener) Accept() (net.Conn, error) {
	accepted, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if !l.acquire() {
		_ = accepted.Close()
		return nil, net.ErrClosed
	}
	c := &conn{Conn: accepted, listener: l}
	c.touch()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conns[c] = true
	return c, nil
}

func (l *listener) Close() error {
	l.closeOnce.Do(func() { close(l.closed) })
	return l.Listener.Close()
}

// acquire takes the semaphore for a new connection, evicting others if necessary. It returns false
// if the listener is closed meanwhile.
func (l *listener) acquire() bool {
	select {
	case l.sem <- struct{}{}:
		return true
	default:
	}
	for {
		if c := l.removeQuietest(); c != nil {
			c.evict()
		}
		select {
		case l.sem <- struct{}{}:
			return true
		case <-l.closed:
			return false
		case <-time.After(evictionTimeout):
		}
	}
}

// removeQuietest removes the longest-idle connection from l.conns and returns it, or nil if there
// is none.
func (l *listener) removeQuietest() (quietest *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c := range l.conns {
		if quietest == nil || c.lastEvent.Load() < quietest.lastEvent.Load() {
			quietest = c
		}
	}
	delete(l.conns, quietest)
	return quietest
}

func (l *listener) release(c *conn) {
	l.mu.Lock()
	delete(l.conns, c)
	l.mu.Unlock()
	<-l.sem
}

type conn struct {
	net.Conn
	listener  *listener
	lastEvent atomic.Uint64 // the listener's eventSeq at the last read or write
	evicted   atomic.Bool
	lingering atomic.Bool // the server has written its last response, and only waits to close
	closeOnce sync.Once
}

func (c *conn) touch() { c.lastEvent.Store(c.listener.eventSeq.Add(1)) }

func (c *conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.touch()
	}
	return n, err
}

func (c *conn) Write(p []byte) (int, error) {
	c.touch()
	if err := c.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

// evict closes the socket. It also releases the semaphore if the server is done with the
// connection.
func (c *conn) evict() {
	c.evicted.Store(true)
	_ = c.Conn.Close()
	if c.lingering.Load() {
		_ = c.Close()
	}
}

// CloseWrite lets net/http deliver a refusal to a client that is still sending.
//
// net/http then sleeps for half a second before it calls Close. If an evicted connection held the
// semaphore for that long, the listener would accept nobody, and evict healthy connections
// meanwhile. So whichever of evict and CloseWrite comes second releases the semaphore.
func (c *conn) CloseWrite() error {
	c.lingering.Store(true)
	if c.evicted.Load() {
		return c.Close()
	}
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		return tcp.CloseWrite()
	}
	return errors.ErrUnsupported
}

func (c *conn) Close() error {
	defer c.closeOnce.Do(func() { c.listener.release(c) })
	return c.Conn.Close()
}
