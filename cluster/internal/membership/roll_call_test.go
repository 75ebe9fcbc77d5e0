package membership

import (
	"fmt"
	"math"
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

// crashLoop starts a replica, and kills and restarts it several times. It returns the last
// incarnation.
func crashLoop(t *testing.T, net *simnet.Net, restarts int) *Membership {
	time.Sleep(formTimeout)
	for i := 1; ; i++ {
		ip := fmt.Sprint("10.0.1.", i)
		m := start(t, at(net, ip, "z"))
		time.Sleep(100 * time.Millisecond)
		if i > restarts {
			return m
		}
		net.Host(ip).Kill()
		go m.Close()
	}
}

// awaitRemoval waits until the replicas have dropped a crashed one from their rosters.
func awaitRemoval(t *testing.T, limit time.Duration, crashed *Membership, replicas ...*Membership) {
	t.Helper()
	hasCrashed := func(m *Membership) bool { return m.Roster().byID[crashed.Self().ID] != nil }
	within(t, limit, "all have given up "+crashed.Self().Name, func() bool { return !slices.ContainsFunc(replicas, hasCrashed) })
}

// There are enough holders to confirm a crash, but the dead incarnations have slowed gossip down.
// After twelve restarts it would take 4 to 9 s.
func TestCrashAfterACrashLoopIsNoticedSoon(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		all := startAll(t, net, 4)
		z := crashLoop(t, net, size.Of(5, 12, 12))
		net.Host("10.0.0.4").Crash()
		awaitRemoval(t, 2*time.Second, all[3], all[0], all[1], all[2], z)
	})
}

// Gossip still counts the replica that has left, and would wait 3 s for its confirmation.
func TestCrashAfterALeaveIsNoticedSoon(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		all := startAll(t, net, 4)
		time.Sleep(endedNodeTTL) // or even an endedAt of 0 would be recent
		all[3].Announce()
		all[3].Leave()
		all[3].Close()
		time.Sleep(rollCallPeriod + 2*time.Second)
		net.Host("10.0.0.3").Crash()
		awaitRemoval(t, 2*time.Second, all[2], all[0], all[1])
	})
}

// The newcomer becomes a member too late for the first report of the absence.
func TestNewcomerHearsOfACrashAfterACrashLoop(t *testing.T) {
	size.Long(t)
	simulate(t, func(t *testing.T, net *simnet.Net) {
		all := startAll(t, net, 3)
		z := crashLoop(t, net, 12)
		time.Sleep(3 * time.Second)
		net.Host("10.0.0.2").Crash()
		time.Sleep(1300 * time.Millisecond)
		newcomer := start(t, at(net, "10.0.0.9", "n"))
		awaitRemoval(t, 1300*time.Millisecond, all[1], all[0], all[2], z, newcomer)
	})
}

// c has failed a's roll call, but gossip still tells the newcomer that c is alive.
func TestNewcomerIsToldOfAnAbsence(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		all := startAll(t, net, 3)
		a, c := all[0], all[2]
		net.Host("10.0.0.3").Kill()
		a.known.setAbsent(c.Self().ID, true)
		a.wakeRollCall.Send()
		newcomer := start(t, at(net, "10.0.0.9", "n"))
		within(t, 3*a.probeInterval(), "the newcomer knows that c is absent", func() bool { return newcomer.known.state(c.Self().ID).isAbsent })
	})
}

// Gossip needs no confirmation from an asker, so an asker is no reason to call the roll.
func TestAskerCausesNoRollCall(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		startAll(t, net, 3)
		// traffic returns the bytes of the quietest second, which has no news and no push/pull.
		traffic := func() int64 {
			least := int64(math.MaxInt64)
			for range 8 {
				before := net.SentBytes()
				time.Sleep(time.Second)
				least = min(least, net.SentBytes()-before)
			}
			return least
		}
		without := traffic()
		asker := at(net, "10.0.1.1", "w")
		asker.AskOnly = true
		start(t, asker)
		if with := traffic(); with > 2*without {
			t.Errorf("idle replicas send %d bytes a second with an asker, and %d without; want at most twice as many", with, without)
		}
	})
}

// During a deploy that changes RequestTimeout, b probes less often than a. A takeover needs both, so b
// adopts the verdict of a's roll call. Gossip, which waits for the replica that has left, would take 3 s.
func TestFirstVerdictOfARollCallCountsForAll(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		patient := at(net, "10.0.0.2", "b")
		patient.Timeout = 4 * defaultRequestTimeout
		a, b := start(t, at(net, "10.0.0.1", "a")), start(t, patient)
		c, d := start(t, at(net, "10.0.0.3", "c")), start(t, at(net, "10.0.0.4", "d"))
		time.Sleep(newcomerPeriod)
		d.Announce()
		d.Leave()
		d.Close()
		time.Sleep(time.Second)
		net.Host("10.0.0.3").Kill()
		awaitRemoval(t, 2200*time.Millisecond, c, a, b)
	})
}
