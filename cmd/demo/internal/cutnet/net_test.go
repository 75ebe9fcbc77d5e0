package cutnet

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// shortly is how long a test waits for bytes that must not arrive.
const shortly = 30 * time.Millisecond

// must is setup.Must, whose package would link gRPC into this test.
func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// connect returns a network with a connection from host a to host b.
func connect(t *testing.T) (n *Net, a, b *Host, dialed, accepted net.Conn) {
	t.Helper()
	n = New(0)
	a, b = n.Host("a", ""), n.Host("b", "")
	l, err := b.listen("127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { _ = l.Close() })
	dialed, err = a.Dial(t.Context(), l.Addr().String())
	must(t, err)
	accepted, err = l.Accept()
	must(t, err)
	t.Cleanup(func() { _ = dialed.Close(); _ = accepted.Close() })
	return n, a, b, dialed, accepted
}

func write(t *testing.T, c net.Conn, text string) {
	t.Helper()
	_, err := c.Write([]byte(text))
	must(t, err)
}

func wantRead(t *testing.T, c net.Conn, want string) {
	t.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != want {
		t.Fatalf("%q, %v; want %q", got, err, want)
	}
}

func TestBytesArriveAfterSplit(t *testing.T) {
	n, _, _, a, b := connect(t)
	write(t, a, "before")
	wantRead(t, b, "before")
	n.Split(map[string]int{"b": 1})
	write(t, a, "meanwhile")
	for _, end := range []net.Conn{a, b} {
		must(t, end.SetReadDeadline(time.Now().Add(shortly)))
		if n, err := end.Read(make([]byte, 9)); n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("Read() during the split = %d, %v; want 0 and a timeout", n, err)
		}
		must(t, end.SetReadDeadline(time.Time{}))
	}
	read := make(chan string)
	go func() {
		buffer := make([]byte, 4)
		n, _ := b.Read(buffer)
		read <- string(buffer[:n])
	}()
	n.Heal()
	if got := <-read; got != "mean" {
		t.Errorf("read %q after the split, want mean", got)
	}
	wantRead(t, b, "while")
}

func TestCloseArrivesAfterSplit(t *testing.T) {
	n, _, _, a, b := connect(t)
	n.Split(map[string]int{"b": 1})
	must(t, a.Close())
	must(t, b.SetReadDeadline(time.Now().Add(shortly)))
	if _, err := b.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("during the split: %v", err)
	}
	n.Heal()
	must(t, b.SetReadDeadline(time.Time{}))
	if _, err := b.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("Read() after the split = %v, want io.EOF", err)
	}
}

func TestDialWaitsForEndOfSplit(t *testing.T) {
	n, a, b, _, _ := connect(t)
	l, err := b.listen("127.0.0.1:0")
	must(t, err)
	defer l.Close()
	n.Split(map[string]int{"b": 1})
	if side := n.Sides()["b"]; side != 1 {
		t.Errorf("b is on side %d", side)
	}
	ctx, cancel := context.WithTimeout(t.Context(), shortly)
	defer cancel()
	if _, err := a.Dial(ctx, l.Addr().String()); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("during the split: %v", err)
	}
	done := make(chan error)
	go func() {
		c, err := a.Dial(t.Context(), l.Addr().String())
		if err == nil {
			err = c.Close()
		}
		done <- err
	}()
	n.Heal()
	must(t, <-done)
}

func TestKill(t *testing.T) {
	n, a, b, atA, atB := connect(t)
	l, err := b.listen("127.0.0.1:0")
	must(t, err)
	n.Split(map[string]int{"b": 1})
	reading := make(chan error)
	go func() { _, err := atB.Read(make([]byte, 1)); reading <- err }()
	write(t, atA, "lost")
	b.Kill()
	b.Kill() // no effect
	if err := <-reading; !errors.Is(err, net.ErrClosed) {
		t.Errorf("a read on the killed host: %v", err)
	}
	n.Heal()
	if _, err := atA.Read(make([]byte, 1)); err == nil || err == io.EOF {
		t.Errorf("the peer got no reset: %v", err)
	}
	if err := l.(*listener).Listener.Close(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Close(socket of the killed host) = %v, want net.ErrClosed", err)
	}
	living, err := a.listen("127.0.0.1:0")
	must(t, err)
	defer living.Close()
	if _, err := b.Dial(t.Context(), living.Addr().String()); err == nil {
		t.Error("the killed host dials")
	}
	if _, err := b.listen("127.0.0.1:0"); !errors.Is(err, net.ErrClosed) {
		t.Errorf("the killed host opens a port: %v", err)
	}
	accepted := make(chan error)
	go func() { _, err := l.Accept(); accepted <- err }()
	_ = l.Close()
	if err := <-accepted; !errors.Is(err, net.ErrClosed) {
		t.Errorf("the listener of the killed host: %v", err)
	}
}

func TestPackets(t *testing.T) {
	n := New(0)
	open := func(host string) (net.Listener, net.PacketConn) {
		l, p, err := n.Host(host, "").Open("127.0.0.1:0")
		must(t, err)
		t.Cleanup(func() { _ = l.Close(); _ = p.Close() })
		if l.Addr().(*net.TCPAddr).Port != p.LocalAddr().(*net.UDPAddr).Port {
			t.Errorf("TCP has %v, UDP has %v", l.Addr(), p.LocalAddr())
		}
		return l, p
	}
	_, a := open("a")
	_, b := open("b")
	send := func(text string) {
		_, err := a.WriteTo([]byte(text), b.LocalAddr())
		must(t, err)
	}
	receive := func(want string) {
		buffer := make([]byte, 100)
		if n, from, err := b.ReadFrom(buffer); err != nil || string(buffer[:n]) != want || from.String() != a.LocalAddr().String() {
			t.Errorf("%q from %v, %v; want %q", buffer[:n], from, err, want)
		}
	}
	send("before")
	receive("before")
	n.Split(map[string]int{"b": 1})
	send("lost")
	n.Heal()
	send("after")
	receive("after")

	a.(*packetConn).host.Kill()
	send("lost")
	reading := make(chan error)
	go func() { _, _, err := a.ReadFrom(make([]byte, 1)); reading <- err }()
	_ = a.Close()
	if err := <-reading; !errors.Is(err, net.ErrClosed) {
		t.Errorf("a read on the killed host: %v", err)
	}
}

func TestBytesBetweenZonesAreLate(t *testing.T) {
	n := New(2 * shortly)
	l, err := n.Host("b", "east").listen("127.0.0.1:0")
	must(t, err)
	defer l.Close()
	a, err := n.Host("a", "west").Dial(t.Context(), l.Addr().String())
	must(t, err)
	b, err := l.Accept()
	must(t, err)
	defer b.Close()
	sent := time.Now()
	write(t, a, "first, ")
	write(t, a, "last")
	must(t, a.Close())
	if got, err := io.ReadAll(b); string(got) != "first, last" || err != nil || time.Since(sent) < shortly {
		t.Errorf("ReadAll() = %q, %v after %v; want both writes after at least %v", got, err, time.Since(sent), shortly)
	}
}

func TestFrozenHostKeepsConnectionsOpen(t *testing.T) {
	_, a, b, dialed, accepted := connect(t)
	b.Freeze()
	go func() {
		_, _ = accepted.Write([]byte("late"))
		_ = accepted.Close()
	}()
	another, err := a.Dial(t.Context(), dialed.RemoteAddr().String())
	must(t, err)
	defer another.Close()
	for _, c := range []net.Conn{dialed, another} {
		must(t, c.SetReadDeadline(time.Now().Add(shortly)))
		if n, err := c.Read(make([]byte, 9)); n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("Read() during the freeze = %d, %v; want 0 and a timeout", n, err)
		}
	}
	b.Thaw()
	must(t, dialed.SetReadDeadline(time.Time{}))
	wantRead(t, dialed, "late")
}
