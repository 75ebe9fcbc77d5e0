package main

import (
	"io"
	"net"
	"sync/atomic"
	"time"
)

// lingerTimeout is how long a closed connection may discard what the client still sends.
const lingerTimeout = 2 * time.Second

// lingeringConn is a client's TCP connection that closes in stages (RFC 9112, section 9.6).
//
// The sidecar or the application answers an upload without reading it. To close the socket then
// would reset the connection, and nginx would answer 502 and give this server up.
type lingeringConn struct {
	net.Conn
	onClosed  func() // called once, after the socket is closed
	isClosing atomic.Bool
}

// Close ends the sidecar's side of the connection, and returns at once. The socket stays open until
// the client ends its side too, or for lingerTimeout.
func (c *lingeringConn) Close() error {
	if c.isClosing.Swap(true) {
		return nil
	}
	err := c.Conn.(*net.TCPConn).CloseWrite()
	go c.linger()
	return err
}

// CloseWrite is the same as Close. net/http calls it after a refused upload, and then sleeps for half
// a second. If the socket stayed open for that long, one client could use up all connections.
func (c *lingeringConn) CloseWrite() error { return c.Close() }

func (c *lingeringConn) linger() {
	defer c.onClosed()
	defer c.Conn.Close()
	timeout := time.AfterFunc(lingerTimeout, func() { _ = c.Conn.Close() }) // net/http may clear a deadline
	defer timeout.Stop()
	_, _ = io.Copy(io.Discard, c.Conn)
}

// Read fails after Close, because linger may have taken some of the bytes. Otherwise a shutdown could
// pass an upload on with a gap.
func (c *lingeringConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.isClosing.Load() {
		return 0, net.ErrClosed
	}
	return n, err
}
