package port

import (
	"bytes"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/simnet"
)

// FuzzHello changes the hello of a replica that has a valid certificate.
func FuzzHello(f *testing.F) {
	a, b := newPort(f, 1, ours), newPort(f, 2, ours)
	client, server := handshake(f, a, b)
	f.Add([]byte{}, uint8(0))
	f.Add([]byte{1}, uint8(0))
	f.Add(make([]byte, helloBytes), uint8(9))
	f.Fuzz(func(t *testing.T, change []byte, at uint8) {
		state := client.ConnectionState()
		hello := append(make([]byte, 7), 1, 0, 0, 0, 0, 0, 0, 0, 0)
		tag, err := a.keys[0].helloTag(&state, hello)
		if err != nil {
			t.Fatal(err)
		}
		hello = append(hello, tag...)
		changed := bytes.Clone(hello)
		for i, c := range change {
			changed[(int(at)+i)%len(changed)] ^= c
		}
		server.remote = 0
		if err := server.verifyHello(changed); (err == nil) != bytes.Equal(changed, hello) {
			t.Errorf("verifyHello(%x) = %v, want nil exactly if the hello is unchanged", changed, err)
		}
	})
}

// FuzzConnection sends the recorded bytes of a client again, changed and cut.
func FuzzConnection(f *testing.F) {
	a, b := newPort(f, 1, ours), newPort(f, 2, ours)
	client, _ := handshake(f, a, b)
	if _, err := client.Write([]byte("PRI * HTTP/2.0")); err != nil {
		f.Fatal(err)
	}
	recorded := client.NetConn().(*recordedConn).written
	f.Add([]byte{}, uint16(0), uint16(0))
	f.Add([]byte{1}, uint16(40), uint16(0))
	f.Add([]byte{0xff}, uint16(len(recorded)-60), uint16(0))
	f.Add([]byte{}, uint16(0), uint16(100))
	f.Fuzz(func(t *testing.T, change []byte, at, cut uint16) {
		sent := bytes.Clone(recorded[:len(recorded)-int(cut)%len(recorded)])
		for i, c := range change {
			sent[(int(at)+i)%len(sent)] ^= c
		}
		for _, sent := range [][]byte{sent, change} {
			stranger, accepted := net.Pipe()
			go func() { _, _ = io.Copy(io.Discard, stranger) }()
			go func() {
				_, _ = stranger.Write(sent)
				_ = stranger.Close()
			}()
			if _, err := b.accept(&limitedConn{Conn: accepted, limit: new(connLimit)}); err == nil || strings.Contains(err.Error(), "panicked") {
				t.Errorf("accept(%x) = %v, want an error that isn't a panic", sent, err)
			}
			_ = accepted.Close()
		}
	})
}

type recordedConn struct {
	net.Conn
	written []byte
}

func (c *recordedConn) Write(b []byte) (int, error) {
	c.written = append(c.written, b...)
	return c.Conn.Write(b)
}

// handshake connects two ports, and returns both ends.
func handshake(t testing.TB, from, to *Port) (client, server *conn) {
	t.Helper()
	return handshakeOver(t, from, to, func(c net.Conn, _ int) net.Conn { return &recordedConn{Conn: c} })
}

// handshakeOver is handshake with wrapped sockets. The client is end 0, the server end 1.
func handshakeOver(t testing.TB, from, to *Port, wrap func(c net.Conn, end int) net.Conn) (client, server *conn) {
	t.Helper()
	host := simnet.New(simnet.Options{}).Host("10.0.0.1")
	listener, err := host.Listen(":1")
	if err != nil {
		t.Fatal(err)
	}
	limit := &connLimit{Listener: listener}
	done := make(chan error, 1)
	go func() {
		raw, err := limit.Accept()
		if err == nil {
			server, err = to.accept(&limitedConn{Conn: wrap(raw, 1), limit: limit})
		}
		done <- err
	}()
	raw, err := host.Dial(t.Context(), "10.0.0.1:1")
	if err == nil {
		client, err = from.connect(t.Context(), wrap(raw, 0), protocolRequests, to.config.Incarnation)
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	return client, server
}

// A hello is valid on one connection only.
func TestRepeatedHello(t *testing.T) {
	a, b := newPort(t, 1, ours), newPort(t, 2, ours)
	_, first := handshake(t, a, b)
	_, second := handshake(t, a, b)
	state := first.ConnectionState()
	hello := make([]byte, incarnationBytes+timeBytes)
	hello[incarnationBytes-1] = 1
	tag, err := a.keys[0].helloTag(&state, hello)
	if err != nil {
		t.Fatal(err)
	}
	hello = append(hello, tag...)
	if err := first.verifyHello(hello); err != nil {
		t.Error(err)
	}
	if err := second.verifyHello(hello); err == nil || !strings.Contains(err.Error(), "Secret") {
		t.Errorf("verifyHello(replayed) = %v, want an error about the Secret", err)
	}
}

// slowConn holds back a write, like a stranger on the path.
type slowConn struct {
	net.Conn
	before int // writes before the late write
}

func (c *slowConn) Write(b []byte) (int, error) {
	c.before--
	if c.before == -1 {
		time.Sleep(9 * time.Second) // a server waits for 10 s
	}
	return c.Conn.Write(b)
}

// A late hello doesn't make datagrams look younger, whichever part of the handshake is held back.
func TestDelayedHello(t *testing.T) {
	for late := range 6 {
		simulate(t, func(s *simulation) {
			a, b := newPort(s, 1, ours), newPort(s, 2, ours)
			client, _ := handshakeOver(s, a, b, func(c net.Conn, end int) net.Conn {
				if end != late%2 {
					return c
				}
				return &slowConn{c, late / 2}
			})
			if err := client.readHello(); err != nil {
				s.Fatal(err)
			}
			for from, to := range map[*Port]*Port{a: b, b: a} {
				sealed := from.sealFor(to.config.Incarnation, nil)
				_, fresh := to.openDatagram(sealed)
				time.Sleep(maxDatagramAge + time.Millisecond)
				if _, old := to.openDatagram(sealed); fresh != nil || old == nil {
					s.Errorf("write %d of end %d is late: a fresh datagram opens: %v, an old datagram: %v", late/2, late%2, fresh, old)
				}
			}
		})
	}
}
