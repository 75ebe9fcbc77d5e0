package membership

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/simnet"
)

func startAsker(t *testing.T, net *simnet.Net, ip, name string) *Membership {
	t.Helper()
	c := at(net, ip, name)
	c.AskOnly = true
	return start(t, c)
}

func TestAskersStayOutOfGossip(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		holder := startAll(t, net, 2)[1]
		x, y := startAsker(t, net, "10.0.1.1", "x"), startAsker(t, net, "10.0.1.2", "y")
		time.Sleep(time.Minute)
		for m, want := range map[*Membership]struct {
			roster string
			nodes  int
		}{holder: {"a b x y", 2}, x: {"a b x", 1}, y: {"a b y", 1}} {
			if names, nodes := m.Roster().names(), m.gossip.NumMembers(); names != want.roster || nodes != want.nodes || m.Replicas() != 4 || m.Size() != 4 {
				t.Errorf("%s has the roster %q, %d nodes in memberlist, Replicas() = %d, Size() = %d; want %+v, 4, 4", m.Self().Name, names, nodes, m.Replicas(), m.Size(), want)
			}
		}
	})
}

// An asker has missed the news of more holders than a datagram can name.
func TestAskerCatchesUp(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		holder := startAll(t, net, 1)[0]
		asker := startAsker(t, net, "10.0.1.1", "x")
		time.Sleep(time.Second / 2)
		net.Cut(net.Host("10.0.0.1"), net.Host("10.0.1.1"))
		for i := range 6 {
			start(t, at(net, fmt.Sprint("10.0.0.", i+2), fmt.Sprint(strings.Repeat("n", 400), i)))
		}
		time.Sleep(time.Second)
		net.HealAll()
		within(t, heartbeatInterval, "the asker has the holder's view", func() bool {
			return len(asker.Roster().Members) == 8 && asker.Roster().agreesWith(holder.Roster().hashes())
		})
	})
}

// An asker that has missed a holder's announcement doesn't take its leave for a crash.
func TestAskerMissesAnAnnouncement(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		leaver := startAll(t, net, 2)[1]
		asker := startAsker(t, net, "10.0.1.1", "x")
		time.Sleep(time.Second / 2)
		net.Partition([]*simnet.Host{net.Host("10.0.1.1")}, []*simnet.Host{net.Host("10.0.0.1"), net.Host("10.0.0.2")})
		leaver.Announce()
		time.Sleep(time.Second / 2)
		net.HealAll()
		leaver.Leave()
		within(t, time.Second/2, "b is gone", func() bool { return asker.Roster().names() == "a x" })
		if lost := asker.Lost(); len(lost) > 0 {
			t.Errorf("Lost() = %v, want none", lost)
		}
	})
}

// Two askers that have lost their holder keep joining each other. Neither may name the holder
// meanwhile, or each would keep it alive for the other.
func TestAskersKeepNoDeadHolderAlive(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		startAll(t, net, 1)
		x, y := startAsker(t, net, "10.0.1.1", "x"), startAsker(t, net, "10.0.1.2", "y")
		time.Sleep(time.Second)
		net.Host("10.0.0.1").Crash()
		for range 20 {
			time.Sleep(time.Second)
			if err := x.join(y.Self().Address); err != nil {
				t.Fatal(err)
			}
		}
		if atX, atY := x.Roster().names(), y.Roster().names(); atX != "x" || atY != "y" {
			t.Errorf("the askers list %q and %q, want only themselves", atX, atY)
		}
	})
}

// countingNetwork counts the connections that it opens.
type countingNetwork struct {
	*simnet.Host
	dials atomic.Int64
}

func (n *countingNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	n.dials.Add(1)
	return n.Host.Dial(ctx, address)
}

// A holder that gets no heartbeats keeps an asker whose port answers, with few handshakes.
func TestSilentAskerIsProbedRarely(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		c, network := at(net, "10.0.0.1", "a"), &countingNetwork{Host: net.Host("10.0.0.1")}
		c.Network = network
		holder, asker := start(t, c), startAsker(t, net, "10.0.1.1", "x")
		time.Sleep(5 * time.Second)
		asker.cancel() // ends its heartbeats, and leaves the port open
		before := network.dials.Load()
		time.Sleep(10 * contactTTL)
		if names, dials := holder.Roster().names(), network.dials.Load()-before; names != "a x" || dials > 10 {
			t.Errorf("the holder lists %q after %d connections, want a x after at most 10", names, dials)
		}
	})
}

// A holder may pass on a state that another holder has already withdrawn.
func TestOutdatedStateIsIgnored(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		all := startAll(t, net, 2)
		asker, before := startAsker(t, net, "10.0.1.1", "x"), all[1].ownState()
		all[1].Announce()
		time.Sleep(time.Second)
		asker.hearOf(before)
		if !asker.known.hasAnnouncedLeave(all[1].Self().ID) {
			t.Error("the asker has forgotten that b is leaving")
		}
	})
}
