package main

import (
	"log/slog"
	"net"
	"net/http"
	"sync"

	"github.com/shoal-dev/shoal/internal/bounded"
)

// connLimit bounds the open connections of all -proxy ports together. At the bound, new connections
// wait. Unlike bounded.Listener, it evicts nobody and times no writes, because a quiet WebSocket or
// a paused download is ordinary traffic here.
type connLimit struct {
	open chan struct{} // has an element for each open connection
	log  *slog.Logger
}

func newConnLimit(n int, log *slog.Logger) connLimit {
	return connLimit{make(chan struct{}, n), bounded.Log(log)}
}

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
	open := l.limit.open
	if len(open) == cap(open) {
		l.limit.log.Warn("the proxy has no free connection, so new clients wait; add instances, or raise the limit on open files", "max_connections", cap(open))
	}
	select {
	case open <- struct{}{}:
		return &lingeringConn{Conn: conn, onClosed: func() { <-open }}, nil
	case <-l.closed:
		_ = conn.Close()
		return nil, net.ErrClosed
	}
}

func (l *limitedListener) Close() error {
	l.markClosed()
	return l.Listener.Close()
}
