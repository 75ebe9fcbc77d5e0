package membership

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/simnet"
)

// A replica behind a closed port doesn't take itself for healthy when it has lost all members.
func TestOneWayLastsUntilAReplicaConnects(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		open, closed := net.Host("10.0.0.1"), net.Host("10.0.0.2")
		closed.RefuseStreams(true)
		a, b := start(t, at(net, "10.0.0.1", "a")), start(t, at(net, "10.0.0.2", "b"))
		within(t, 30*time.Second, "b has noticed", b.wasOneWay.Load)
		net.Cut(open, closed)
		net.Reset(open, closed)
		time.Sleep(20 * time.Second)
		if b.Roster().names() != "b" || !b.OneWay() || a.OneWay() {
			t.Errorf("b has the members %q, a.OneWay() = %v, b.OneWay() = %v; want only b, false, true", b.Roster().names(), a.OneWay(), b.OneWay())
		}
		net.HealAll()
		closed.RefuseStreams(false)
		within(t, 15*time.Second, "a connects", func() bool { return !b.OneWay() })
	})
}

// The only other replica ends before it has connected. Nobody is left who could, so the survivor
// must not wait for ever, or it would never be ready.
func TestOneWayEndsWithoutOthers(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		first, second := net.Host("10.0.0.1"), net.Host("10.0.0.2")
		second.RefuseStreams(true)
		start(t, at(net, "10.0.0.1", "a"))
		b := start(t, at(net, "10.0.0.2", "b"))
		within(t, time.Second, "b has connected", b.OneWay)
		first.Crash() // the idle stream of b stays open
		second.RefuseStreams(false)
		within(t, 90*time.Second, "b waits for nobody", func() bool { return !b.OneWay() })
	})
}
