package membership

import (
	"context"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/simnet"
)

// AwaitAgreement waits for members that see other members.
func TestUnderstood(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		all := startAll(t, net, 3)
		net.Mute(net.Host("10.0.0.1"), net.Host("10.0.0.4"))
		net.Mute(net.Host("10.0.0.3"), net.Host("10.0.0.4"))
		c := at(net, "10.0.0.4", "d")
		c.Seeds = []string{"10.0.0.2:7946"}
		d := start(t, c)
		within(t, time.Second, "b has met d", func() bool { return all[1].Roster().names() == "a b c d" })
		if err := all[1].AwaitAgreement(t.Context()); err != nil || !agree(append(all, d), 4) {
			t.Errorf("members are %q and %q after AwaitAgreement() = %v; want 4 members everywhere and nil", all[0].Roster().names(), all[2].Roster().names(), err)
		}
		net.Host("10.0.0.1").Crash()
		time.Sleep(3 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := all[1].AwaitAgreement(ctx); err != nil {
			t.Errorf("AwaitAgreement() with a crashed member = %v, want nil", err)
		}
	})
}

// Replicas notice different views by the answers to probes.
func TestAgreement(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		all := startAll(t, net, 4)
		a, b, c := all[0], all[1], all[2]
		sees := func(m, other *Membership) bool { return m.Roster().Agrees(m.Roster().byID[other.Self().ID]) }
		time.Sleep(5 * time.Second)
		if !sees(b, a) || !sees(b, c) {
			t.Error("equal views disagree")
		}
		lost := a.Roster().Members[3]
		a.known.mu.Lock()
		delete(a.known.byID, lost.ID) // a misses a member
		a.known.mu.Unlock()
		a.known.changes.Send()
		time.Sleep(5 * time.Second)
		if sees(b, a) || !sees(b, c) || sees(a, b) {
			t.Error("different views agree")
		}
	})
}
