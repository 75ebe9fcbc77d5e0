package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/shoal-dev/shoal/internal/bounded"
)

// drainTimeout limits the wait for running requests at shutdown, of which /slow takes the longest. It
// must also exceed 5 s, because http.Server.Shutdown waits that long for a connection that hasn't sent
// its first request yet.
const drainTimeout = maxSlowDuration + time.Second

// server is an HTTP server with one listener.
type server struct {
	listener net.Listener
	http     *http.Server
	ended    chan struct{} // closed when the server no longer accepts connections
}

// serve starts a server.
func serve(l net.Listener, h http.Handler, log *slog.Logger) *server {
	s := &server{listener: l, http: bounded.HTTPServer(h, log), ended: make(chan struct{})}
	s.http.DisableGeneralOptionsHandler = true // pass "OPTIONS *" to h, which sets X-Served-By
	go func() {
		defer close(s.ended)
		if err := s.http.Serve(bounded.Listener(l, bounded.MaxConnections(4096, 8))); !errors.Is(err, http.ErrServerClosed) {
			log.Error("a server has stopped", "address", l.Addr(), "error", err)
		}
	}()
	return s
}

// close stops the server, and waits up to drainTimeout for running requests to finish.
func (s *server) close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	err := s.http.Shutdown(ctx)
	if err != nil {
		err = fmt.Errorf("requests at %s were interrupted: %w", s.address(), err)
		_ = s.http.Close()
	}
	<-s.ended
	return err
}

// address returns a host:port at which programs on this host reach the server.
func (s *server) address() string {
	a := s.listener.Addr().(*net.TCPAddr).AddrPort()
	if a.Addr().IsUnspecified() {
		return fmt.Sprintf("127.0.0.1:%d", a.Port())
	}
	return a.String()
}
