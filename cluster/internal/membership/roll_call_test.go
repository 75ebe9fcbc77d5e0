package membership

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/size"
	"github.com/shoal-dev/shoal/test/simnet"
)

// After a crash loop, gossip takes many former incarnations for alive. A ping for each would take
// hundreds of goroutines.
func TestRollHasNoReplacedIncarnation(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		m := startAll(t, net, 2)[0]
		for i := range 3 {
			start(t, at(net, fmt.Sprint("10.0.1.", i+1), "b"))
			time.Sleep(time.Second)
		}
		if known, roll := m.known.holders(m.Self().ID), m.rollCallTargets(m.Roster()); len(known) != 4 || len(roll) != 1 {
			t.Errorf("gossip knows %d other holders, and the roll has %d", len(known), len(roll))
		}
	})
}

// Vanished workers slow no replica down, not even one that joins around the time of a crash.
func TestNewcomerNoticesCrashAfterWorkersVanished(t *testing.T) {
	const ms, crashesAt = time.Millisecond, 3 * time.Second
	for name, crash := range map[string]func(*simnet.Host){"kill": (*simnet.Host).Kill, "power loss": (*simnet.Host).Crash} {
		for _, joinsAfter := range []time.Duration{-500 * ms, 600 * ms, 1200 * ms, 1400 * ms} {
			t.Run(fmt.Sprintf("%s, join after %v", name, joinsAfter), func(t *testing.T) {
				if joinsAfter != 1200*ms {
					size.Long(t)
				}
				simulate(t, func(t *testing.T, net *simnet.Net) {
					survivors := startAll(t, net, 4)[:3]
					letWorkersVanish(t, net, 8)
					time.AfterFunc(crashesAt, func() { crash(net.Host("10.0.0.4")) })
					time.Sleep(crashesAt + joinsAfter)
					all := append(survivors, start(t, at(net, "10.0.0.5", "e")))
					time.Sleep(1600*ms - joinsAfter)
					within(t, 1100*ms, "all have given d up", func() bool {
						return !slices.ContainsFunc(all, func(m *Membership) bool { return strings.Contains(m.Roster().names(), "d") })
					})
				})
			})
		}
	}
}

// letWorkersVanish starts replicas with AskOnly, and kills them when the cluster is established.
func letWorkersVanish(t *testing.T, net *simnet.Net, count int) {
	for i := range count {
		ip := fmt.Sprint("10.0.1.", i+1)
		c := at(net, ip, fmt.Sprint("w", i))
		c.AskOnly = true
		start(t, c)
		defer net.Host(ip).Kill()
	}
	time.Sleep(formTimeout)
}

func TestReportOfAbsence(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		all := startAll(t, net, 4)
		a, b := all[0], all[1]
		report := func() {
			a.reportAbsent(all[3].Self().ID, []*Member{a.Roster().ByID(b.Self().ID)})
			time.Sleep(2*debounceDelay + 2*b.probeInterval()) // b probes the port
		}
		time.Sleep(time.Second)
		before := b.Roster()
		report()
		if b.Roster() != before {
			t.Error("b believes a report about a member that answers")
		}

		net.Cut(net.Host("10.0.0.2"), net.Host("10.0.0.4"))
		report()
		if b.Roster().names() != "a b c" {
			t.Errorf("after a report about a silent member, b sees %s", b.Roster().names())
		}
		if c, d := b.Roster().ByID(all[2].Self().ID), before.ByID(all[3].Self().ID); b.indirectPingFailed(d, c) {
			t.Error("b takes the silence of d for a report that c is absent")
		}
		net.HealAll()
		within(t, time.Second, "d is back", func() bool { return agree(all, 4) })
	})
}

// A replica has lost its name to another one, but lives.
func TestReplacedIncarnationReturnsIfItAnswers(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		all := startAll(t, net, 5)
		start(t, at(net, "10.0.1.1", "b"))
		time.Sleep(time.Second)
		if all[0].Roster().byID[all[1].Self().ID] != nil {
			t.Fatal("b wasn't replaced")
		}
		net.Host("10.0.1.1").Kill()
		within(t, 3*time.Second, "the first b is back", func() bool { return all[0].Roster().byID[all[1].Self().ID] != nil && agree(all, 5) })
	})
}
