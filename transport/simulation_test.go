package transport

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/peer"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/lag"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/test/simnet"
)

const ms = time.Millisecond

// simulation has replicas 1, 2, ... on a simulated network, in simulated time.
type simulation struct {
	*testing.T
	net   *simnet.Net
	start time.Time
	rule  *limit.Rule
	calls Exchanges
	lag   *lag.Monitor // of all replicas; may be nil
	dials atomic.Int64 // connections that replicas have tried to open
}

func simulate(t *testing.T, f func(s *simulation)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(simnet.Drain)
		f(&simulation{T: t, net: simnet.New(simnet.Options{}), start: time.Now(), rule: testRule(t, 1)})
	})
}

func (s *simulation) now() clock.Instant { return clock.Instant(time.Since(s.start)) }

func (s *simulation) host(replica int) *simnet.Host {
	return s.net.Host(fmt.Sprint("10.0.0.", replica))
}

// byAddress identifies a replica by the last byte of its IP.
func byAddress(p *peer.Peer) uint64 {
	return uint64(netip.MustParseAddrPort(p.Addr.String()).Addr().As4()[3])
}

// serve starts the Server of a replica.
func (s *simulation) serve(replica int, h Handler) *Server {
	s.Helper()
	l, err := s.host(replica).Listen(":7947")
	if err != nil {
		s.Fatal(err)
	}
	server := NewServer(h, new(AnswerCache), s.lag, uint64(replica), insecure.NewCredentials(), byAddress)
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	s.Cleanup(func() {
		server.Close()
		if err := <-served; err != nil && !errors.Is(err, net.ErrClosed) {
			s.Errorf("Serve() = %v, want nil or net.ErrClosed", err)
		}
	})
	return server
}

// config returns the configuration of replica from for replica to.
func (s *simulation) config(from, to int) PeerConfig {
	return PeerConfig{
		Name:        fmt.Sprint("replica ", to),
		Address:     fmt.Sprintf("10.0.0.%d:7947", to),
		Incarnation: uint64(to),
		Now:         s.now,
		Self:        uint64(from),
		Credentials: insecure.NewCredentials(),
		Silence:     100 * ms,
		Log:         slog.New(slog.DiscardHandler),
		Lag:         s.lag,
		Meter:       new(Meter),
		Dialing:     NewDialing(),
		Go:          func(_ string, f func()) { go f() },
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			s.dials.Add(1)
			return s.host(from).Dial(ctx, address)
		},
	}
}

// dial returns a Peer of replica from for replica to. Each change is made to the configuration.
func (s *simulation) dial(from, to int, changes ...func(*PeerConfig)) *Peer {
	c := s.config(from, to)
	for _, change := range changes {
		change(&c)
	}
	p := Dial(c)
	s.Cleanup(p.Close)
	return p
}

// ask sends request n, and checks that the answer belongs to request n. An error must be one of
// those in or.
func (s *simulation) ask(p *Peer, n int, left time.Duration, or ...error) error {
	s.Helper()
	ex := s.calls.Get()
	defer s.calls.Put(ex)
	ex.Request = s.request(n)
	return s.askCall(p, ex, left, or...)
}

func (s *simulation) request(n int) store.Request {
	return store.Request{Rule: s.rule, Digest: store.Digest{Lo: uint64(n)}, Tokens: int64(n)}
}

func (s *simulation) askCall(p *Peer, ex *Exchange, left time.Duration, or ...error) error {
	s.Helper()
	expire := s.now().Add(left)
	err := p.Ask(ex, expire)
	switch {
	case err == nil && ex.Verdict.Remaining != ex.Request.Tokens:
		s.Errorf("Ask(request %d) = %+v, want Remaining to echo the tokens", ex.Request.Tokens, ex.Answer)
	case err != nil && !slices.Contains(or, err):
		s.Errorf("Ask(request %d) = %v, want nil or one of %v", ex.Request.Tokens, err, or)
	}
	if late := s.now().Sub(expire); late > 0 {
		s.Errorf("request %d returned %v late", ex.Request.Tokens, late)
	}
	return err
}

// took checks how long f takes.
func (s *simulation) took(atLeast, atMost time.Duration, f func()) {
	s.Helper()
	start := time.Now()
	f()
	if took := time.Since(start); took < atLeast || took > atMost {
		s.Errorf("took %v, want %v to %v", took, atLeast, atMost)
	}
}

// connect waits until the peer is connected.
func (s *simulation) connect(p *Peer, atMost time.Duration) {
	s.Helper()
	s.took(0, atMost, func() {
		for !p.Health().IsConnected() && !s.Failed() {
			time.Sleep(ms)
		}
	})
}

// echo is a Handler that allows each request with n tokens, and answers that n remain.
type echo struct {
	s      *simulation
	decide func(ex *Exchange) *Peer // nil means allow
	call   func(ctx context.Context, from uint64, kind uint8, payload []byte) ([]byte, error)

	mu      sync.Mutex
	decided map[int64]int // how often a request was decided, by tokens
}

// Now is an hour ahead, because clocks of replicas have different origins.
func (e *echo) Now() clock.Instant { return e.s.now().Add(time.Hour) }

func (e *echo) Decide(ex *Exchange, _ clock.Instant) *Peer {
	if e.decide != nil {
		return e.decide(ex)
	}
	e.allow(ex)
	return nil
}

func (e *echo) allow(ex *Exchange) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.decided == nil {
		e.decided = map[int64]int{}
	}
	e.decided[ex.Request.Tokens]++
	ex.Verdict = store.Verdict{Allowed: true, Remaining: ex.Request.Tokens, Charged: ex.Request.Tokens}
}

// wantDecided checks that requests from to to-1 were decided once.
func (e *echo) wantDecided(from, to int) {
	e.s.Helper()
	e.mu.Lock()
	defer e.mu.Unlock()
	for n := from; n < to; n++ {
		if times := e.decided[int64(n)]; times != 1 {
			e.s.Errorf("request %d was decided %d times, want once", n, times)
		}
	}
}

func (e *echo) Call(ctx context.Context, from uint64, kind uint8, payload []byte) ([]byte, error) {
	return e.call(ctx, from, kind, payload)
}

func (*echo) SkipUnreadable(error) {}
