package simnet_test

import (
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/simnet"
)

// port is an open port for packets and streams.
type port struct {
	net.Listener
	net.PacketConn
	t *testing.T
}

func openPort(t *testing.T, h *simnet.Host) *port {
	t.Helper()
	l, p, err := h.Open(":7946")
	setup.Must(t, err)
	t.Cleanup(func() { l.Close(); p.Close() })
	return &port{l, p, t}
}

// send sends a packet to port 7946 of a host.
func (p *port) send(data string, to *simnet.Host) {
	p.t.Helper()
	_, err := p.WriteTo([]byte(data), &net.UDPAddr{IP: net.ParseIP(to.Addr()), Port: 7946})
	setup.Must(p.t, err)
}

// close closes the port, and returns the packets that nobody has read.
func (p *port) close() (unread []string) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		b := make([]byte, 100)
		for {
			n, _, err := p.ReadFrom(b)
			if errors.Is(err, net.ErrClosed) {
				return
			}
			unread = append(unread, string(b[:n]))
		}
	}()
	synctest.Wait()
	p.PacketConn.Close()
	<-done
	return unread
}

func TestPacketsArriveAfterTheLatencyOrNever(t *testing.T) {
	bubble(t, func(t *testing.T, n *simnet.Net, a, b *simnet.Host) {
		from, to := openPort(t, a), openPort(t, b)
		sent, buf := time.Now(), []byte("ping")
		_, err := from.WriteTo(buf, to.LocalAddr())
		setup.Must(t, err)
		copy(buf, "XXXX") // the sender may reuse the buffer
		size, sender, err := to.ReadFrom(buf)
		setup.Must(t, err)
		if string(buf[:size]) != "ping" || sender.String() != "10.0.0.1:7946" || time.Since(sent) != latency {
			t.Errorf("ReadFrom() = %q from %v after %v, want ping from 10.0.0.1:7946 after %v", buf[:size], sender, time.Since(sent), latency)
		}
		lost := func(before func()) {
			from.send("lost", b) // in flight
			before()
			from.send("lost", b)
			time.Sleep(time.Second)
		}
		lost(func() { n.CutOneWay(a, b) })
		n.HealAll()
		lost(b.Crash)
		b.Restart() // to belongs to the program before
		lost(func() {})
		if got := to.close(); got != nil {
			t.Errorf("received packets %q, want none", got)
		}
		if _, err := to.WriteTo(buf, from.LocalAddr()); !errors.Is(err, net.ErrClosed) {
			t.Errorf("the program before the restart sends: %v", err)
		}
	})
}

func TestAFullQueueDropsPackets(t *testing.T) {
	bubble(t, func(t *testing.T, _ *simnet.Net, a, b *simnet.Host) {
		from, to := openPort(t, a), openPort(t, b)
		for range 5000 {
			from.send("x", b)
		}
		time.Sleep(time.Second)
		if n := len(to.close()); n != 1024 {
			t.Errorf("%d packets were queued, want 1024", n)
		}
		if _, err := from.WriteTo(make([]byte, 1<<16), to.LocalAddr()); err == nil {
			t.Error("a packet of 64 KiB was sent")
		}
	})
}

func TestLoss(t *testing.T) {
	arrived := func(seed uint64) (numbers []string) {
		synctest.Test(t, func(t *testing.T) {
			n := simnet.New(simnet.Options{Seed: seed})
			a, b := n.Host("10.0.0.1"), n.Host("10.0.0.2")
			from, to := openPort(t, a), openPort(t, b)
			n.SetLoss(0.2)
			for i := range 1000 {
				from.send(strings.Repeat("x", i%100), b)
				time.Sleep(time.Millisecond)
			}
			time.Sleep(time.Second)
			numbers = to.close()
		})
		return numbers
	}
	first := arrived(1)
	if n := len(first); n < 750 || n > 850 { // standard deviation 13
		t.Errorf("%d of 1000 arrived, want about 800", n)
	}
	if !slices.Equal(arrived(1), first) || slices.Equal(arrived(2), first) {
		t.Error("the seed doesn't decide which packets are lost")
	}
}
