package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/test/simnet"
)

const roundTrip = 2 * simnet.DefaultLatency

// slowDial makes each connection take some time.
func slowDial(d time.Duration) func(*PeerConfig) {
	return func(c *PeerConfig) {
		dial := c.Dial
		c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			select {
			case <-time.After(d):
				return dial(ctx, address)
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
	}
}

func TestRequestsWaitForTheFirstConnection(t *testing.T) {
	simulate(t, func(s *simulation) {
		s.serve(2, &echo{s: s})
		peer := s.dial(1, 2, slowDial(300*ms))
		var wg sync.WaitGroup
		for i := range 100 {
			wg.Go(func() { s.took(300*ms, 300*ms+10*roundTrip, func() { s.ask(peer, i, time.Second) }) })
		}
		wg.Go(func() { s.took(149*ms, 150*ms, func() { s.ask(peer, 100, 150*ms, ErrDeadline) }) })
		wg.Wait()
		s.took(roundTrip, roundTrip, func() { s.ask(peer, 101, time.Second) })
	})
}

// Requests to an unreachable peer fail at once. The peer is tried again until it's back.
func TestUnreachablePeer(t *testing.T) {
	for name, stop := range map[string]func(*simnet.Host){"killed": (*simnet.Host).Kill, "crashed": (*simnet.Host).Crash} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(s *simulation) {
				stop(s.host(2))
				peer := s.dial(1, 2)
				s.ask(peer, 1, 50*ms, ErrDeadline, ErrUnavailable)
				time.Sleep(2 * time.Second)
				dials := s.dials.Load()
				for range 60 {
					s.took(0, 0, func() { s.ask(peer, 2, time.Second, ErrUnavailable) })
					time.Sleep(time.Second)
				}
				if n := s.dials.Load() - dials; peer.Health().State == Connecting || peer.Health().IsReachable() || peer.Health().SilentSince > clock.Instant(time.Second) || n < 20 || n > 120 {
					t.Errorf("state %v, alive %v, silent since %v, %d attempts in a minute", peer.Health().State, peer.Health().IsReachable(), time.Duration(peer.Health().SilentSince), n)
				}
				s.host(2).Restart()
				s.serve(2, &echo{s: s})
				s.connect(peer, 2500*ms+10*roundTrip)
				s.ask(peer, 3, time.Second)
			})
		})
	}
}

// A connection breaks while requests are on the way there or back. All requests are answered,
// and decided once.
func TestConnectionBreaks(t *testing.T) {
	const latency = 20 * ms
	for after := time.Duration(0); after < 2*latency; after += latency / 4 {
		t.Run(fmt.Sprint("after ", after), func(t *testing.T) {
			simulate(t, func(s *simulation) {
				owner := &echo{s: s}
				s.serve(2, owner)
				peer := s.dial(1, 2)
				s.ask(peer, 0, time.Second)
				time.Sleep(10 * time.Second)
				s.net.SetLatency(latency)
				var wg sync.WaitGroup
				for i := range 200 {
					wg.Go(func() { s.ask(peer, i+1, time.Second) })
				}
				time.Sleep(after)
				s.net.Reset(s.host(1), s.host(2))
				wg.Wait()
				owner.wantDecided(0, 201)
				if n := s.dials.Load(); n != 2 {
					t.Errorf("%d connections, want 2", n)
				}
			})
		})
	}
}

// While a peer is silent, requests fail at once. After 2 s the peer gets a new connection.
func TestSilentPeer(t *testing.T) {
	simulate(t, func(s *simulation) {
		owner := &echo{s: s}
		s.serve(2, owner)
		peer := s.dial(1, 2)
		s.ask(peer, 0, time.Second)
		time.Sleep(time.Hour)
		if peer.Health().SilentSince != 0 {
			t.Error("an idle peer counts as silent")
		}
		s.net.Cut(s.host(1), s.host(2))
		cut := s.now()
		var wg sync.WaitGroup
		wg.Go(func() { s.ask(peer, 1, 10*time.Second) }) // has enough time for all of this
		wg.Go(func() { s.took(49*ms, 50*ms, func() { s.ask(peer, 2, 50*ms, ErrDeadline) }) })
		time.Sleep(99 * ms)
		if c := peer.Health(); c.State == Silent || peer.Health().SilentSince != cut {
			t.Errorf("Health() after 99 ms = %+v, want SilentSince %v and not yet Silent", c, cut)
		}
		time.Sleep(3 * ms)
		s.took(0, 0, func() { s.ask(peer, 3, time.Second, ErrUnavailable) })
		if !peer.Health().IsReachable() {
			t.Error("a short silence counts as a crash")
		}
		time.Sleep(200 * ms)
		if peer.Health().IsReachable() {
			t.Error("alive after 300 ms of silence")
		}
		time.Sleep(time.Second)
		if n := s.dials.Load(); n != 1 {
			t.Errorf("%d connections before 2 s, want 1", n)
		}
		time.Sleep(time.Second)
		if n := s.dials.Load(); n != 2 || peer.Health().SilentSince != cut {
			t.Errorf("%d connections, silent since %v, want 2 and %v", n, peer.Health().SilentSince, cut)
		}
		s.net.HealAll()
		wg.Wait()
		s.ask(peer, 4, time.Second)
		owner.wantDecided(0, 2)
	})
}

// The first answer ends the silence.
func TestSilentPeerReturns(t *testing.T) {
	simulate(t, func(s *simulation) {
		s.serve(2, &echo{s: s})
		peer := s.dial(1, 2)
		s.ask(peer, 0, time.Second)
		s.net.Cut(s.host(1), s.host(2))
		s.ask(peer, 1, 150*ms, ErrDeadline)
		s.ask(peer, 2, time.Second, ErrUnavailable)
		s.net.HealAll()
		time.Sleep(2 * roundTrip)
		s.ask(peer, 3, time.Second)
		if n := s.dials.Load(); n != 1 {
			t.Errorf("%d connections, want 1", n)
		}
	})
}

// After a standstill of this process the peer isn't taken for silent, so it can be asked again.
func TestStandstillOfTheRequester(t *testing.T) {
	simulate(t, func(s *simulation) {
		var jump atomic.Int64
		s.serve(2, &echo{s: s})
		peer := s.dial(1, 2, func(c *PeerConfig) { c.Now = func() clock.Instant { return s.now().Add(time.Duration(jump.Load())) } })
		s.connect(peer, time.Second)
		s.net.SetLatency(10*ms - time.Microsecond)
		ex := s.calls.Get()
		ex.Request = s.request(1)
		var err error
		var wg sync.WaitGroup
		wg.Go(func() { err = peer.Ask(ex, s.now().Add(20*ms)) })
		synctest.Wait()
		jump.Store(int64(time.Minute)) // the timer fires after 19 ms, a minute late
		wg.Wait()
		err = peer.Ask(ex, peer.config.Now().Add(40*ms))
		if err != nil || peer.Health().State == Silent {
			t.Errorf("Ask() after a pause = %v, Health() = %+v; want nil and not Silent", err, peer.Health())
		}
	})
}

// An idle connection costs a ping in a minute, and no work of this package.
func TestIdlePeerSleeps(t *testing.T) {
	simulate(t, func(s *simulation) {
		var readings atomic.Int64
		s.serve(2, &echo{s: s})
		peer := s.dial(1, 2, func(c *PeerConfig) {
			c.Now = func() clock.Instant { readings.Add(1); return s.now() }
		})
		s.ask(peer, 1, time.Second)
		time.Sleep(2 * time.Second)
		before := readings.Load()
		time.Sleep(24 * time.Hour)
		if n := readings.Load() - before; n > 0 {
			t.Errorf("the peer looked at the clock %d times in a day", n)
		}
		s.took(roundTrip, roundTrip, func() { s.ask(peer, 2, time.Second) })
		if n := s.dials.Load(); n != 1 {
			t.Errorf("%d connections, want 1", n)
		}
	})
}

func TestClosePeer(t *testing.T) {
	simulate(t, func(s *simulation) {
		s.serve(2, &echo{s: s})
		connected, connecting := s.dial(1, 2), s.dial(1, 2, slowDial(time.Hour))
		s.ask(connected, 0, time.Second)
		s.net.Cut(s.host(1), s.host(2))
		var wg sync.WaitGroup
		for i := range 100 {
			for _, p := range []*Peer{connected, connecting} {
				wg.Go(func() {
					if s.ask(p, i, time.Second, ErrUnavailable) == nil {
						t.Error("a request was answered")
					}
				})
			}
		}
		synctest.Wait()
		s.took(0, 0, func() {
			connected.Close()
			connecting.Close()
			wg.Wait()
		})
		for _, p := range []*Peer{connected, connecting} {
			s.took(0, 0, func() { s.ask(p, 1, time.Second, ErrClosed) })
			if c := p.Health(); c.IsConnected() || p.Health().IsReachable() {
				t.Errorf("Health() after Close = %+v, want neither connected nor reachable", c)
			}
			p.Close()
		}
	})
}

func TestClosePeerWhileCallersAsk(t *testing.T) {
	simulate(t, func(s *simulation) {
		s.serve(2, &echo{s: s})
		for range 10 {
			peer := s.dial(1, 2)
			var wg sync.WaitGroup
			for i := range 50 {
				wg.Go(func() {
					for !errors.Is(s.ask(peer, i, time.Second, ErrClosed, ErrUnavailable), ErrClosed) {
					}
				})
			}
			time.Sleep(20 * roundTrip)
			peer.Close()
			wg.Wait()
		}
	})
}

func TestQueueIsBounded(t *testing.T) {
	simulate(t, func(s *simulation) {
		peer := s.dial(1, 2, slowDial(time.Hour))
		var full atomic.Int64
		var wg sync.WaitGroup
		for i := range maxWaiters + 10 {
			wg.Go(func() {
				if s.ask(peer, i, 50*ms, ErrDeadline, ErrFull) == ErrFull {
					full.Add(1)
				}
			})
		}
		wg.Wait()
		if n := full.Load(); n != 10 || peer.config.Meter.Traffic().Full != 10 {
			t.Errorf("the queue was full %d times, want 10", n)
		}
	})
}

// stoppableConn is a connection to a process that can be stopped. Then Write blocks until Close.
type stoppableConn struct {
	net.Conn
	stopped *atomic.Bool
	closed  chan struct{}
	end     sync.Once
}

func (c *stoppableConn) Write(b []byte) (int, error) {
	if c.stopped.Load() {
		<-c.closed
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}

func (c *stoppableConn) Close() error {
	c.end.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// A stopped peer accepts no bytes. gRPC then keeps 64 KiB of a stream, and blocks further
// sends. No caller may wait for that.
func TestStoppedPeerBlocksNoCaller(t *testing.T) {
	simulate(t, func(s *simulation) {
		var stopped atomic.Bool
		s.serve(2, &echo{s: s})
		peer := s.dial(1, 2, func(c *PeerConfig) {
			dial := c.Dial
			c.Silence = time.Second
			c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := dial(ctx, address)
				return &stoppableConn{Conn: conn, stopped: &stopped, closed: make(chan struct{})}, err
			}
		})
		s.ask(peer, 0, time.Second)
		stopped.Store(true)
		var wg sync.WaitGroup
		for i := range 2000 {
			wg.Go(func() { s.ask(peer, i, 50*ms, ErrDeadline) })
			if i%100 == 99 {
				time.Sleep(ms)
			}
		}
		wg.Wait()
		if c := peer.Health(); peer.unansweredBytes < maxUnansweredBytes {
			t.Errorf("%+v: too few frames for this test", c)
		}
	})
}

// After the last answer no timer is left to wake the process.
func TestTimerStopsAfterTheLastAnswer(t *testing.T) {
	simulate(t, func(s *simulation) {
		s.serve(2, &echo{s: s})
		peer := s.dial(1, 2)
		s.ask(peer, 1, time.Second, nil)
		synctest.Wait()
		if peer.timer.Stop() {
			t.Error("the timer is still set")
		}
	})
}
