package port

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/shoal-dev/shoal/internal/bounded"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/test/simnet"
)

var ours, theirs = []byte("the secret of this cluster"), []byte("the secret of another cluster")

// simulation has ports on a simulated network, in simulated time.
type simulation struct {
	*testing.T
	net *simnet.Net
	log strings.Builder
}

func simulate(t *testing.T, f func(s *simulation)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(simnet.Drain)
		f(&simulation{T: t, net: simnet.New(simnet.Options{})})
	})
}

// testPort is a Port with the addresses that the tests need.
type testPort struct {
	*Port
	address  memberlist.Address
	requests chan net.Conn // accepted for gRPC
}

// open opens the port of an incarnation on a host of its own.
func (s *simulation) open(incarnation uint64, change func(*Config)) *testPort {
	s.Helper()
	host := s.net.Host(net.IPv4(10, 0, 0, byte(incarnation)).String())
	c := Config{
		Bind: ":7946", Incarnation: incarnation, Cluster: "test", Secret: ours, Network: host,
		Log: slog.New(slog.NewTextHandler(&s.log, nil)), Go: func(_ string, f func()) { go f() },
	}
	if change != nil {
		change(&c)
	}
	p, err := Open(c)
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { _ = p.Shutdown() })
	t := &testPort{Port: p, address: memberlist.Address{Addr: host.Addr() + ":7946", Name: NodeName("replica", incarnation)}, requests: make(chan net.Conn, 100)}
	go t.serve()
	return t
}

// serve accepts connections like gRPC's server.
func (p *testPort) serve() {
	for {
		raw, err := p.Accept()
		if err != nil {
			return
		}
		go func() {
			_ = raw.SetDeadline(time.Now().Add(3 * time.Second))
			conn, _, err := p.Credentials(0).ServerHandshake(raw)
			_ = raw.SetDeadline(time.Time{})
			switch {
			case err == nil:
				p.requests <- conn
			case !strings.Contains(err.Error(), "dispatched"):
				_ = raw.Close()
			}
		}()
	}
}

// ask connects to another port for requests, and exchanges a byte in both directions.
func (p *testPort) ask(to *testPort, incarnation uint64) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	raw, err := p.Dial(ctx, to.address.Addr)
	if err != nil {
		return err
	}
	defer raw.Close()
	conn, _, err := p.Credentials(incarnation).ClientHandshake(ctx, "", raw)
	if err != nil {
		return err
	}
	go func() {
		select {
		case accepted := <-to.requests:
			_, _ = io.CopyN(accepted, accepted, 1)
			_ = accepted.Close()
		case <-ctx.Done():
		}
	}()
	return exchange(conn)
}

// gossip does the same as ask, with a connection for memberlist.
func (p *testPort) gossip(to *testPort, name string) error {
	conn, err := p.DialAddressTimeout(memberlist.Address{Addr: to.address.Addr, Name: name}, time.Second)
	if err != nil {
		return err
	}
	defer conn.Close()
	go func() {
		select {
		case accepted := <-to.StreamCh():
			_, _ = io.CopyN(accepted, accepted, 1)
			_ = accepted.Close()
		case <-time.After(time.Second):
		}
	}()
	return exchange(conn)
}

func exchange(conn net.Conn) error {
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	if _, err := conn.Write([]byte("x")); err != nil {
		return err
	}
	_, err := io.ReadFull(conn, make([]byte, 1))
	return err
}

// send sends a message, and reports whether the message arrives.
func (p *testPort) send(to *testPort) bool {
	message := string(rune('a' + rand.N(26)))
	if _, err := p.WriteToAddress([]byte(message), to.address); err != nil {
		return false
	}
	select {
	case got := <-to.PacketCh():
		return string(got.Buf) == message && got.From.String() == p.address.Addr
	case <-time.After(time.Second):
		return false
	}
}

// Only replicas with the same secret and the same name of the cluster can talk to each other.
func TestWhoMayTalk(t *testing.T) {
	change := func(cluster string, own []byte, accept ...[]byte) func(*Config) {
		return func(c *Config) { c.Cluster, c.Secret, c.AcceptSecrets = cluster, own, accept }
	}
	for _, tt := range []struct {
		name    string
		a, b    func(*Config)
		allowed bool
	}{
		{"one secret", change("x", ours), change("x", ours), true},
		{"two secrets", change("x", ours), change("x", theirs), false},
		{"one secret, two clusters", change("x", ours), change("y", ours), false},
		{"no secret", change("x", nil), change("x", nil), true},
		{"no secret, two clusters", change("x", nil), change("y", nil), false},
		{"a secret and none", change("x", ours), change("x", nil), false},
		{"the next secret, accepted by both", change("x", ours, theirs), change("x", theirs, ours), true},
		{"the next secret, accepted by one", change("x", ours, theirs), change("x", theirs), false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			simulate(t, func(s *simulation) {
				a, b := s.open(1, tt.a), s.open(2, tt.b)
				both := tt.name != "the next secret, accepted by one" // datagrams pass from b to a
				for _, way := range [][2]*testPort{{a, b}, {b, a}} {
					from, to := way[0], way[1]
					if err := from.ask(to, 0); (err == nil) != tt.allowed {
						t.Errorf("ask() = %v, want success %t", err, tt.allowed)
					}
					if err := from.gossip(to, ""); (err == nil) != tt.allowed {
						t.Errorf("gossip() = %v, want success %t", err, tt.allowed)
					}
					if arrived := from.send(to); arrived != tt.allowed && (both || from == a) {
						t.Errorf("datagram arrived = %t, want %t", arrived, tt.allowed)
					}
				}
				if rejected := a.Counts().Rejected + b.Counts().Rejected; (rejected == 0) != tt.allowed {
					t.Errorf("%d connections rejected, want rejections %t", rejected, !tt.allowed)
				}
			})
		})
	}
}

// A program has the keys of datagrams and hellos, but its certificate was not signed from the
// secret.
func TestCertificateOfAnotherSecret(t *testing.T) {
	simulate(t, func(s *simulation) {
		a, forger := s.open(1, nil), s.open(2, nil)
		var err error
		if forger.defaultTLS, err = newCertificate([]keys{deriveKeys(theirs, "test"), a.keys[0]}); err != nil {
			s.Fatal(err)
		}
		if !forger.send(a) {
			s.Error("the program lacks the key of datagrams")
		}
		if !errors.Is(a.ask(forger, 2), errCertificate) || !errors.Is(a.gossip(forger, ""), errCertificate) {
			s.Error("the client has accepted the certificate")
		}
		if forger.ask(a, 1) == nil || forger.gossip(a, "") == nil {
			s.Error("the server has accepted the certificate")
		}
	})
}

// A client reaches the incarnation that it means, and nobody else.
func TestAnotherReplicaAtTheAddress(t *testing.T) {
	simulate(t, func(s *simulation) {
		a, b := s.open(1, nil), s.open(2, nil)
		for _, tt := range []struct {
			to          *testPort
			incarnation uint64
			want        error
		}{{b, 2, nil}, {b, 3, errWrongIncarnation}, {a, 1, ErrSelf}, {a, 0, ErrSelf}} {
			name := ""
			if tt.incarnation != 0 {
				name = NodeName("replica", tt.incarnation)
			}
			if err := a.ask(tt.to, tt.incarnation); !errors.Is(err, tt.want) && !(tt.want == ErrSelf && err != nil) {
				t.Errorf("ask %d: %v, want %v", tt.incarnation, err, tt.want)
			}
			if err := a.gossip(tt.to, name); !errors.Is(err, tt.want) && !(tt.want == ErrSelf && err != nil) {
				t.Errorf("gossip with %d: %v, want %v", tt.incarnation, err, tt.want)
			}
		}
	})
}

// Datagrams of a replica with a wrong clock arrive as soon as both have met over TCP.
func TestWrongClock(t *testing.T) {
	simulate(t, func(s *simulation) {
		a, b := s.open(1, nil), s.open(2, nil)
		a.updateRemote(2, func(r *remote) { r.clockOffset = 120_000 }) // as if the clock of b had been right before
		if b.send(a) {
			t.Error("a datagram arrived two minutes late")
		}
		if err := b.gossip(a, ""); err != nil {
			t.Error(err)
		}
		if !b.send(a) {
			t.Error("no datagram arrived after the hello")
		}
	})
}

func TestClockStepDropsNoDatagram(t *testing.T) {
	simulate(t, func(s *simulation) {
		wall := new(clock.Clock)
		a, b := s.open(1, func(c *Config) { c.Clock = wall }), s.open(2, nil)
		for _, step := range []time.Duration{2 * time.Hour, -4 * time.Hour} {
			wall.Step(step)
			if !a.send(b) || !b.send(a) {
				t.Errorf("a datagram was dropped after a step of %v", step)
			}
		}
	})
}

// The tunnel opens with a gossip stream or on request, and closes with datagrams. If only the
// tunnel brings messages, the log names the port.
func TestTunnel(t *testing.T) {
	simulate(t, func(s *simulation) {
		a, b := s.open(1, nil), s.open(2, nil)
		tunnel := func(state Tunnel) {
			go a.ReceiveTunneled(s.Context(), 2, b.Addr(), state == TunnelBothWays, []byte("news"))
			if packet := <-a.PacketCh(); string(packet.Buf) != "news" {
				s.Errorf("PacketCh() delivered %q, want %q", packet.Buf, "news")
			}
		}
		for i, step := range []struct {
			happen func()
			want   Tunnel
		}{
			{func() { _ = b.gossip(a, "") }, TunnelBothWays},
			{func() { tunnel(TunnelOneWay) }, TunnelBothWays},
			{func() { b.send(a) }, NoTunnel},
			{func() { tunnel(TunnelOneWay) }, NoTunnel},
			{func() { tunnel(TunnelBothWays) }, TunnelOneWay},
			{func() { b.send(a) }, TunnelOneWay},
			{func() { b.send(a) }, TunnelOneWay},
			{func() { b.send(a) }, NoTunnel},
			{func() { _ = a.gossip(b, NodeName("b", 2)) }, TunnelBothWays},
		} {
			step.happen()
			if a.TunnelTo(2) != step.want {
				s.Errorf("step %d: TunnelTo(2) = %d, want %d", i, a.TunnelTo(2), step.want)
			}
		}
		for _, loss := range []float64{0, 1} {
			s.net.SetLoss(loss)
			time.Sleep(maxDatagramAge)
			for range 2 * minTunneledToWarn {
				b.send(a)
				tunnel(TunnelBothWays)
			}
			if n := strings.Count(s.log.String(), "allow UDP traffic"); n != int(loss) || n > 0 && !strings.Contains(s.log.String(), "port=7946") {
				s.Errorf("UDP loss %v: %d warnings, want %d naming the port; log:\n%s", loss, n, int(loss), &s.log)
			}
		}
	})
}

// A message that unpacks to gigabytes, and a stream without an end, are cut off. memberlist's
// deadline holds, although gRPC clears the deadline of each accepted connection.
func TestGossipStreamsAreLimited(t *testing.T) {
	simulate(t, func(s *simulation) {
		a, b := s.open(1, nil), s.open(2, nil)
		send := func(first byte, size int) (read int64, err error) {
			conn, err := b.DialAddressTimeout(a.address, time.Second)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			go func() {
				_, _ = conn.Write(append([]byte{first}, make([]byte, size)...))
			}()
			accepted := <-a.StreamCh()
			defer accepted.Close()
			_ = accepted.SetDeadline(time.Now().Add(time.Second))
			return io.Copy(io.Discard, accepted)
		}
		if read, err := send(compressedMsgType, 100); read != 0 || !errors.Is(err, errInvalidGossip) {
			t.Errorf("reading a compressed stream = %d bytes, %v; want 0, errInvalidGossip", read, err)
		}
		if read, err := send(1, 2*maxGossipBytes); read > maxGossipBytes || !errors.Is(err, errInvalidGossip) {
			t.Errorf("reading an oversized stream = %d bytes, %v; want at most maxGossipBytes, errInvalidGossip", read, err)
		}
		if read, err := send(1, maxGossipBytes-1); read != maxGossipBytes || !errors.Is(err, context.DeadlineExceeded) && !strings.Contains(err.Error(), "timeout") {
			t.Errorf("reading the longest valid stream = %d bytes, %v; want maxGossipBytes and a timeout", read, err)
		}
	})
}

func TestNodeName(t *testing.T) {
	for _, name := range []string{"a", "a/b", "10.0.0.1:7946"} {
		if got, id, err := ParseNodeName(NodeName(name, 1<<63)); got != name || id != 1<<63 || err != nil {
			t.Errorf("ParseNodeName(NodeName(%q, 1<<63)) = %q, %x, %v; want the inputs", name, got, id, err)
		}
	}
	for _, node := range []string{"", "a", "/1", "a/", "a/0", "a/x", "a/11112222333344445"} {
		if name, id, err := ParseNodeName(node); err == nil {
			t.Errorf("ParseNodeName(%q) = %q, %x; want an error", node, name, id)
		}
	}
}

// The port has one number for TCP and UDP, even if the operating system chooses the number.
func TestOperatingSystem(t *testing.T) {
	open := func(bind string) (*Port, error) {
		return Open(Config{Bind: bind, Incarnation: 1 + rand.Uint64N(1000), Secret: ours, Log: slog.New(slog.DiscardHandler), Go: func(_ string, f func()) { go f() }})
	}
	for _, bind := range []string{"127.0.0.1:0", "localhost:0", ":0"} {
		p, err := open(bind)
		if err != nil {
			t.Fatal(err)
		}
		number := p.Addr().(*net.TCPAddr).Port
		if udp := p.udpConn.LocalAddr().(*net.UDPAddr).Port; number == 0 || udp != number {
			t.Errorf("TCP port = %d, UDP port = %d; want the same nonzero number", number, udp)
		}
		if _, err := open(p.Addr().String()); err == nil {
			t.Error("the port was opened twice")
		}
		_ = p.Shutdown()
	}
	for _, bind := range []string{"no..name:1", "127.0.0.1:x"} {
		if _, err := open(bind); err == nil {
			t.Errorf("Open(%s) succeeded, want an error", bind)
		}
	}
}

// Keys differ by secret, cluster and purpose.
func TestDeriveKey(t *testing.T) {
	var known [][]byte
	for _, secret := range [][]byte{nil, ours, theirs} {
		for _, cluster := range []string{"", "a", "b"} {
			for _, purpose := range []string{"digests", "hello"} {
				key := DeriveKey(secret, cluster, purpose)
				if slices.ContainsFunc(known, func(k []byte) bool { return string(k) == string(key) }) || len(key) != 32 {
					t.Errorf("DeriveKey(%q, %q, %q) = %x, want a unique key of 32 bytes", secret, cluster, purpose, key)
				}
				known = append(known, key)
			}
		}
	}
}

// A path that drops large packets lets a handshake begin, but never end.
func TestTimeoutIsNoRejection(t *testing.T) {
	simulate(t, func(s *simulation) {
		a, b := s.open(1, nil), s.open(2, nil)
		conn, err := a.Dial(s.Context(), b.address.Addr)
		if err != nil {
			s.Fatal(err)
		}
		defer conn.Close()
		time.Sleep(5 * time.Second)
		synctest.Wait()
		if log := s.log.String(); !strings.Contains(log, "timed out") || strings.Contains(log, "Secret") {
			s.Errorf("the log is %q, want a timeout that doesn't blame the Secret", log)
		}
	})
}

// The error of a handshake quotes the protocols that a stranger has offered.
func TestRejectionsAreShort(t *testing.T) {
	simulate(t, func(s *simulation) {
		raw, err := s.open(1, nil).Dial(s.Context(), s.open(2, nil).address.Addr)
		if err != nil {
			s.Fatal(err)
		}
		defer raw.Close()
		protocols := slices.Repeat([]string{strings.Repeat("\x01", 250)}, 4)
		_ = tls.Client(raw, &tls.Config{ServerName: "replica", NextProtos: protocols}).Handshake()
		synctest.Wait()
		if n := s.log.Len(); n < bounded.MaxText || n > 2*bounded.MaxText {
			s.Errorf("logged %d bytes, want %d to %d: %.300s", n, bounded.MaxText, 2*bounded.MaxText, &s.log)
		}
	})
}
