package main

import (
	"net"
	"net/http"
	"sync"
)

// connLimit is a semaphore that bounds the open connections of all -proxy ports together. At the
// bound, new connections wait. Unlike bounded.Listener, it evicts nobody and times no writes,
// because a quiet WebSocket or a paused download is ordinary traffic here.
type connLimit chan struct{}

// serve returns a function that serves s on a TCP listener, within the limit.
func (c connLimit) serve(s *http.Server) func(net.Listener) error {
	return func(l net.Listener) error {
		closed := make(chan struct{})
		return s.Serve(&limitedListener{l, c, closed, sync.OnceFunc(func() { close(closed) })})
	}
}

type limitedListener struct {
	net.Listener
	limit      connLimit
	closed     chan struct{}
	markClosed func()
}

func (l *limitedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	select {
	case l.limit <- struct{}{}:
		return &limitedConn{conn.(*net.TCPConn), sync.OnceFunc(func() { <-l.limit })}, nil
	case <-l.closed:
		_ = conn.Close()
		return nil, net.ErrClosed
	}
}

func (l *limitedListener) Close() error {
	l.markClosed()
	return l.Listener.Close()
}

type limitedConn struct {
	*net.TCPConn // net/http and WebSockets need its CloseWrite
	release      func()
}

func (c *limitedConn) Close() error {
	defer c.release()
	return c.TCPConn.Close()
}
