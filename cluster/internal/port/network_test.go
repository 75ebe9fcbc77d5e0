package port

import (
	"io"
	"log/slog"
	"net"
	"syscall"
	"testing"
	"time"
)

// The test uses real sockets, because their errors differ between operating systems.
func TestProbeFindsAClosedPort(t *testing.T) {
	p, err := Open(Config{Bind: "127.0.0.1:0", Incarnation: 1, Log: slog.New(slog.DiscardHandler), Go: func(_ string, f func()) { go f() }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Shutdown() })
	const closed = "127.0.0.1:1"
	if got := p.Probe(t.Context(), closed, 2, time.Minute); got != Closed {
		t.Errorf("Probe(%s) = %d, want Closed (%d)", closed, got, Closed)
	}
}

// A health check connects, and then closes or resets its connection.
func TestHealthCheckIsNoRejection(t *testing.T) {
	for name, cause := range map[string]error{
		"closed":           io.EOF,
		"reset":            syscall.ECONNRESET,
		"reset on Windows": syscall.Errno(10054),
	} {
		simulate(t, func(s *simulation) {
			p := s.open(1, nil)
			p.recordRejection(p.Addr(), &net.OpError{Op: "read", Err: cause})
			if got := s.log.String(); got != "" {
				s.Errorf("recordRejection(%s) logs %q, want nothing", name, got)
			}
		})
	}
}
