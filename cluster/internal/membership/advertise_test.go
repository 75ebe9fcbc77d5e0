package membership

import (
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/port"
	"github.com/shoal-dev/shoal/test/simnet"
)

func TestChooseIP(t *testing.T) {
	ip := netip.MustParseAddr
	private, public, wrong, v6 := ip("10.0.0.5"), ip("198.51.100.5"), ip("172.17.0.1"), ip("fd00::5")
	for _, tt := range []struct {
		name              string
		candidates, local []netip.Addr
		last, want        netip.Addr
	}{
		{"seeds are reached from one address", []netip.Addr{private}, []netip.Addr{wrong, private}, netip.Addr{}, private},
		{"the first choice was wrong", []netip.Addr{private, v6}, []netip.Addr{wrong, private, v6}, wrong, private},
		{"the last choice is still good", []netip.Addr{private, v6}, []netip.Addr{wrong, private, v6}, v6, v6},
		{"no seed is known yet", nil, []netip.Addr{public, private}, netip.Addr{}, private},
		{"no seed is known any more", nil, []netip.Addr{private, public}, public, public},
		{"a host with a public address only", nil, []netip.Addr{public}, netip.Addr{}, public},
		{"a host without a network", nil, nil, netip.Addr{}, ip("127.0.0.1")},
		{"the host has lost its address", nil, []netip.Addr{v6}, private, v6},
	} {
		if got := chooseIP(tt.candidates, tt.last, tt.local); got != tt.want {
			t.Errorf("%s: chooseIP() = %v, want %v", tt.name, got, tt.want)
		}
	}
}

// A replica advertises its bound address if Config.Advertise gives no better address.
func TestAdvertisedAddressIsReachable(t *testing.T) {
	for _, host := range []string{"api.test.", "unknown.test.", "blocked.test."} {
		simulateNames(t, func(t *testing.T, net *simnet.Net) {
			c := at(net, "10.0.0.2", "a")
			c.Bind, c.Advertise = "10.0.0.2:7946", host+":7946"
			m := start(t, c)
			first := m.Self().Address
			time.Sleep(formTimeout)
			if first != c.Bind || m.Self().Address != c.Bind {
				t.Errorf("Advertise %s: Self().Address = %s, then %s; want %s both times", host, first, m.Self().Address, c.Bind)
			}
		})
	}
}

// A replica corrects its address, and the seed starts a moment later. The replica finds the seed
// before it would count alone.
func TestSearchGoesOnAfterAnotherAddress(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		seed := at(net, "10.0.0.1", "a")
		b, err := Open(at(net, "10.0.0.2", "b"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(b.Close)
		net.Host("10.0.0.2").Move("10.0.0.3")
		b.Start(silentHandler{}, func(*Roster) {})
		time.Sleep(time.Second)
		a := start(t, seed)
		within(t, formTimeout-time.Second, "both have met", func() bool { return agree([]*Membership{a, b}, 2) })
	})
}

// Behind NAT a replica may get no answer from its own advertised address. The join isn't delayed.
func TestOwnAddressIsSilent(t *testing.T) {
	simulateNames(t, func(t *testing.T, net *simnet.Net) {
		a := start(t, at(net, "10.0.0.1", "a"))
		c := at(net, "10.0.0.2", "b")
		c.Advertise = "one.test.:7946"
		start(t, c)
		within(t, time.Second/2, "b has met a", func() bool { return a.Roster().names() == "a b" })
	})
}

// The hosts file of Debian gives 127.0.1.1 for the name of the host.
func TestNameOfLoopbackIsNotAdvertised(t *testing.T) {
	simulateNames(t, func(t *testing.T, net *simnet.Net) {
		c := at(net, "10.0.0.2", "a")
		c.Bind, c.Advertise = "10.0.0.2:7946", "debian.test.:7946"
		m := start(t, c)
		time.Sleep(time.Minute)
		if address := m.Self().Address; address != c.Bind {
			t.Errorf("Self().Address = %s, want %s", address, c.Bind)
		}
	})
}

// A process without a free file descriptor can't list its interfaces.
func TestFailedLookKeepsTheAddress(t *testing.T) {
	simulate(t, func(t *testing.T, network *simnet.Net) {
		c := at(network, "10.0.0.2", "a")
		c.Network = unspecifiedNetwork{c.Network}
		m, err := Open(c)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(m.Close)
		m.interfaceAddrs = func() ([]net.Addr, error) { return nil, syscall.EMFILE }
		last := netip.MustParseAddrPort("10.0.0.2:7946")
		if got := m.chooseAddress(t.Context(), nil, last); got != last {
			t.Errorf("chooseAddress() = %v, want the last choice %v", got, last)
		}
	})
}

// unspecifiedNetwork has listeners that don't name their address, like those of the operating
// system.
type unspecifiedNetwork struct{ port.Network }

func (n unspecifiedNetwork) Open(bind string) (net.Listener, net.PacketConn, error) {
	l, packets, err := n.Network.Open(bind)
	return unspecifiedListener{l}, packets, err
}

type unspecifiedListener struct{ net.Listener }

func (unspecifiedListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4zero, Port: 7946} }
