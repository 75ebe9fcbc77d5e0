package transport

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/lag"
)

// countingConn counts the bytes of a connection.
type countingConn struct {
	net.Conn
	read, written *atomic.Int64
}

func (c countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.read.Add(int64(n))
	return n, err
}

func (c countingConn) Write(b []byte) (int, error) {
	c.written.Add(int64(len(b)))
	return c.Conn.Write(b)
}

func TestOnlyBusyProcessesPadTheirFrames(t *testing.T) {
	for delay, wantPadding := range map[time.Duration]bool{0: false, 5 * ms: false, 50 * ms: true} {
		simulate(t, func(s *simulation) {
			s.lag = new(lag.Monitor)
			s.serve(2, &echo{s: s})
			var read, written atomic.Int64
			p := s.dial(1, 2, func(c *PeerConfig) {
				c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
					conn, err := s.host(1).Dial(ctx, address)
					return countingConn{conn, &read, &written}, err
				}
			})
			s.connect(p, time.Second)
			read.Store(0)
			written.Store(0)

			s.lag.Record(delay)
			s.ask(p, 1, time.Second)
			for name, bytes := range map[string]int64{"request": written.Load(), "answer": read.Load()} {
				if isPadded := bytes >= minFlushBytes; isPadded != wantPadding {
					s.Errorf("with a delay of %v, the %s has %d bytes", delay, name, bytes)
				}
			}
		})
	}
}
