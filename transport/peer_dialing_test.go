package transport

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"
)

// However many peers are silent, a replica opens few connections at the same time, and few in a
// second.
func TestAttemptsAreBounded(t *testing.T) {
	for _, peers := range []int{1, 30, 120} {
		simulate(t, func(s *simulation) {
			var open, most, all atomic.Int64
			c := s.config(1, 2)
			c.Dial = func(ctx context.Context, _ string) (net.Conn, error) {
				all.Add(1)
				if n := open.Add(1); n > most.Load() {
					most.Store(n)
				}
				defer open.Add(-1)
				time.Sleep(10 * time.Millisecond)
				return nil, net.ErrClosed
			}
			for range peers {
				p := Dial(c)
				s.Cleanup(p.Close)
			}
			time.Sleep(time.Minute)
			before := all.Load()
			time.Sleep(time.Minute)
			if n := all.Load() - before; n < 50 || n > 60*15 {
				t.Errorf("%d peers: %d attempts in a minute, want 50 to 900", peers, n)
			}
			if most.Load() > maxDialing {
				t.Errorf("%d peers: %d attempts at the same time", peers, most.Load())
			}
		})
	}
}
