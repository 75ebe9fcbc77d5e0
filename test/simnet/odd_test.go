package simnet_test

import (
	"errors"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/simnet"
)

func TestResetBreaksWhatIsOpen(t *testing.T) {
	bubble(t, func(t *testing.T, n *simnet.Net, a, b *simnet.Host) {
		c, s := stream(t, a, b)
		back, again := stream(t, b, a)
		other, there := stream(t, a, n.Host("10.0.0.3"))
		say(t, c, "under way")
		n.Reset(a, b)
		for _, c := range []net.Conn{c, s, back, again} {
			if err := readErr(c); !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("Read() = %v, want ECONNRESET", err)
			}
			if err := writeErr(c); !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("Write() = %v, want ECONNRESET", err)
			}
		}
		say(t, other, "whole")
		hear(t, there, "whole")
		c, s = stream(t, a, b)
		say(t, c, "anew")
		hear(t, s, "anew")
	})
}

func TestMuteSparesOpenStreams(t *testing.T) {
	bubble(t, func(t *testing.T, n *simnet.Net, a, b *simnet.Host) {
		from, to := openPort(t, a), openPort(t, b)
		c, s := stream(t, a, b)
		n.Mute(b, a)
		from.send("lost", b)
		if _, err := a.Dial(within(t, time.Second), to.Addr().String()); err == nil {
			t.Error("a stream was opened")
		}
		say(t, c, "requests")
		hear(t, s, "requests")
		n.HealAll()
		from.send("healed", b)
		opened, err := a.Dial(within(t, time.Second), to.Addr().String())
		setup.Must(t, err)
		opened.Close()
		if got := to.close(); len(got) != 1 || got[0] != "healed" {
			t.Errorf("received packets %q, want only the one sent after healing", got)
		}
	})
}

func TestHushSparesPackets(t *testing.T) {
	bubble(t, func(t *testing.T, n *simnet.Net, a, b *simnet.Host) {
		from, to := openPort(t, a), openPort(t, b)
		c, s := stream(t, a, b)
		n.Hush(a, b)
		from.send("gossip", b)
		time.Sleep(2 * latency)
		if got := to.close(); len(got) != 1 {
			t.Errorf("received packets %q, want one", got)
		}
		say(t, c, "requests")
		silent(t, s)
		n.HealAll()
		hear(t, s, "requests")
	})
}

func TestDelayIsThatOfOneHost(t *testing.T) {
	bubble(t, func(t *testing.T, _ *simnet.Net, a, b *simnet.Host) {
		c, s := stream(t, a, b)
		b.SetDelay(time.Second)
		took(t, latency, func() { say(t, c, "there"); hear(t, s, "there") })
		took(t, latency+time.Second, func() { say(t, s, "back"); hear(t, c, "back") })
	})
}

func TestDistanceIsThatOfOneLink(t *testing.T) {
	bubble(t, func(t *testing.T, n *simnet.Net, a, b *simnet.Host) {
		c, s := stream(t, a, b)
		n.SetDistance(a, n.Host("10.0.0.9"), time.Minute)
		n.SetDistance(a, b, time.Second)
		took(t, latency+time.Second, func() { say(t, c, "there"); hear(t, s, "there") })
		took(t, latency+time.Second, func() { say(t, s, "back"); hear(t, c, "back") })
	})
}
