package membership

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/shoal-dev/shoal/cluster/internal/port"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/testutil/size"
	"github.com/shoal-dev/shoal/test/simnet"
	"github.com/shoal-dev/shoal/transport"
)

// simulate runs a test on a simulated network, in simulated time.
func simulate(t *testing.T, f func(t *testing.T, net *simnet.Net)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(simnet.Drain)
		f(t, simnet.New(simnet.Options{}))
	})
}

// at returns the configuration of a replica on the host with the IP. The seed is 10.0.0.1.
func at(net *simnet.Net, ip, name string) Config {
	started := time.Now()
	return Config{
		Config: port.Config{
			Incarnation: uint64(replica.NewIncarnation()), Cluster: "test", Bind: ":7946", Network: net.Host(ip),
			Log: slog.New(slog.DiscardHandler), Go: func(_ string, f func()) { go f() },
		},
		Name: name, Seeds: []string{"10.0.0.1:7946"}, Timeout: 50 * time.Millisecond,
		Answers: new(transport.AnswerCache), Meter: new(transport.Meter),
		HasBuckets: func() bool { return false },
		Now:        func() clock.Instant { return clock.Instant(time.Since(started)) },
	}
}

// silentHandler answers no requests and all calls.
type silentHandler struct{}

func (silentHandler) Now() clock.Instant                                        { return 0 }
func (silentHandler) Decide(*transport.Exchange, clock.Instant) *transport.Peer { return nil }
func (silentHandler) SkipUnreadable(error)                                      {}

func (silentHandler) Call(context.Context, uint64, uint8, []byte) ([]byte, error) {
	return []byte("called"), nil
}

func start(t *testing.T, c Config) *Membership {
	t.Helper()
	m, err := Open(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Close)
	m.Start(silentHandler{}, func(*Roster) {})
	return m
}

// startAll starts replicas a, b, c and so on, and waits until each sees all.
func startAll(t *testing.T, net *simnet.Net, count int) []*Membership {
	t.Helper()
	var all []*Membership
	for i := range count {
		all = append(all, start(t, at(net, fmt.Sprint("10.0.0.", i+1), string(rune('a'+i)))))
	}
	within(t, 2*time.Second, "all see all", func() bool { return agree(all, count) })
	return all
}

// agree reports whether all replicas have the same view with count members.
func agree(all []*Membership, count int) bool {
	for _, m := range all {
		if len(m.Roster().Members) != count || m.Roster().hashes() != all[0].Roster().hashes() {
			return false
		}
	}
	return true
}

// within waits until a condition is true.
func within(t *testing.T, limit time.Duration, what string, condition func() bool) {
	t.Helper()
	for began := time.Now(); !condition(); time.Sleep(5 * time.Millisecond) {
		if time.Since(began) > limit {
			t.Fatalf("not within %v: %s", limit, what)
		}
	}
}

// names returns the names of the members, for example "a b c".
func (r *Roster) names() string {
	var names []string
	for _, m := range r.Members {
		names = append(names, m.Name)
	}
	return strings.Join(names, " ")
}

func TestReplicasFindEachOther(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		all := startAll(t, net, 5)
		for _, m := range all {
			self := m.Roster().ByID(m.Self().ID)
			if self == nil || self.Name != m.Self().Name || self.Address != m.Self().Address || self.Peer != nil {
				t.Errorf("%s sees itself as %+v, want its own name and address, and no Peer", m.Self().Name, self)
			}
			if !m.Formed() || m.Health() != 0 {
				t.Errorf("%s: Formed() = %v, Health() = %d; want true, 0", m.Self().Name, m.Formed(), m.Health())
			}
		}
		within(t, time.Second, "all are connected", func() bool {
			for _, m := range all {
				for _, other := range m.Roster().Members {
					if !other.Reachable() {
						return false
					}
				}
			}
			return true
		})
	})
}

// A replica without seeds is a cluster at once. A replica that finds no other is a cluster after
// 3 s, and says so in the log.
func TestReplicaAlone(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		c := at(net, "10.0.0.1", "a")
		c.Seeds = nil
		if !start(t, c).Formed() {
			t.Error("without seeds: not formed")
		}
		var log bytes.Buffer
		c = at(net, "10.0.0.2", "b")
		c.Seeds = []string{"10.0.0.9:7946"}
		c.Log = slog.New(slog.NewTextHandler(&log, nil))
		alone := start(t, c)
		time.Sleep(formTimeout - time.Millisecond)
		if alone.Formed() {
			t.Error("formed too early")
		}
		time.Sleep(5 * time.Second)
		synctest.Wait()
		if !alone.Formed() || strings.Count(log.String(), "found no other replica") != 1 || !strings.Contains(log.String(), "10.0.0.9") {
			t.Errorf("Formed() = %v, want true and one warning that names the seed; log:\n%s", alone.Formed(), &log)
		}
	})
}

func TestManyJoinsMakeFewViews(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		m, err := Open(at(net, "10.0.0.1", "a"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(m.Close)
		views := 0
		m.Start(silentHandler{}, func(roster *Roster) {
			if roster != m.Roster() {
				t.Error("the view isn't the current view")
			}
			views++
		})
		for i := range 8 {
			start(t, at(net, fmt.Sprint("10.0.0.", i+2), string(rune('b'+i))))
		}
		within(t, time.Second, "all are members", func() bool { return m.Roster().names() == "a b c d e f g h i" })
		synctest.Wait()
		if views > 5 {
			t.Errorf("8 joins caused %d views, want at most 5", views)
		}
	})
}

// The later incarnation of a name replaces the earlier at once, even if the clock of the earlier
// was years ahead.
func TestRestartedReplicaReplacesItsFormerSelf(t *testing.T) {
	for _, tt := range []struct {
		name string
		end  func(*simnet.Host)
	}{
		{"still running", func(*simnet.Host) {}},
		{"killed", (*simnet.Host).Kill},
		{"crashed", (*simnet.Host).Crash},
	} {
		t.Run(tt.name, func(t *testing.T) {
			simulate(t, func(t *testing.T, net *simnet.Net) {
				all := startAll(t, net, 3)
				former := all[1]
				ahead := uint64(time.Now().UnixMilli()) + 1e11
				former.updateMetadata(func(d *metadata) { d.generation = ahead })
				time.Sleep(time.Second)

				tt.end(net.Host("10.0.0.2"))
				latter := start(t, at(net, "10.0.0.4", "b"))
				all[1] = latter
				replaced := func() bool {
					for _, m := range all {
						if m.Roster().names() != "a b c" || m.Roster().byID[latter.Self().ID] == nil {
							return false
						}
					}
					return true
				}
				within(t, time.Second, "all see the later incarnation", replaced)
				time.Sleep(10 * time.Second)
				if generation := latter.Roster().byID[latter.Self().ID].generation; !replaced() || generation != ahead+1 {
					t.Errorf("later: members %s, generation %d, want %d", latter.Roster().names(), generation, ahead+1)
				}
			})
		})
	}
}

// A program with the secret that speaks memberlist without metadata of Shoal is no member.
func TestForeignProgramIsNoMember(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		var log bytes.Buffer
		c := at(net, "10.0.0.1", "a")
		c.Log = slog.New(slog.NewTextHandler(&log, nil))
		all := []*Membership{start(t, c), start(t, at(net, "10.0.0.2", "b"))}

		foreign := at(net, "10.0.0.3", "foreign")
		p, err := port.Open(foreign.Config)
		if err != nil {
			t.Fatal(err)
		}
		m := &Membership{config: foreign, port: p, known: newMemberTable(metadata{}, foreign.Log, foreign.Now)}
		m.setSelf("10.0.0.3:7946")
		config := m.gossipConfig()
		config.Delegate = nil // no metadata
		list, err := memberlist.Create(config)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = list.Shutdown() })
		if _, err := list.Join([]string{"10.0.0.1:7946"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		synctest.Wait()
		if !agree(all, 2) || !strings.Contains(log.String(), "member=foreign") {
			t.Errorf("members = %q, want 2 and a warning about the foreign one; log:\n%s", all[0].Roster().names(), &log)
		}
	})
}

// Probes are random, so the median counts.
func TestGossipNoticesACrash(t *testing.T) {
	var times []time.Duration
	for range 9 {
		simulate(t, func(t *testing.T, net *simnet.Net) {
			all := startAll(t, net, 3)
			time.Sleep(time.Second)
			net.Host("10.0.0.3").Crash()
			began := time.Now()
			within(t, 5*time.Second, "gossip gives up c", func() bool { return agree(all[:2], 2) })
			times = append(times, time.Since(began))
		})
	}
	slices.Sort(times)
	t.Log(times)
	if median := times[len(times)/2]; median > 2100*time.Millisecond {
		t.Errorf("median time to detect a crash = %v, want at most 2.1s", median)
	}
}

// Both sides of a split give up each other, and unite when the network has healed.
func TestSplitHeals(t *testing.T) {
	size.Long(t)
	simulate(t, func(t *testing.T, net *simnet.Net) {
		all := startAll(t, net, 5)
		var sides [2][]*simnet.Host
		for i := range all {
			sides[i/3] = append(sides[i/3], net.Host(fmt.Sprint("10.0.0.", i+1)))
		}
		for _, length := range []time.Duration{10 * time.Second, 5 * time.Minute} {
			net.Partition(sides[0], sides[1])
			time.Sleep(length)
			if !agree(all[:3], 3) || !agree(all[3:], 2) {
				t.Errorf("split for %v: members = %q and %q, want 3 and 2 members", length, all[0].Roster().names(), all[4].Roster().names())
			}
			net.HealAll()
			within(t, 10*time.Second, "the split is healed", func() bool { return agree(all, 5) })
		}
	})
}

// The addresses of lost members are enough to heal a split after the only seed has left.
func TestSplitHealsWithoutSeeds(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		all := startAll(t, net, 3)
		all[0].Announce()
		all[0].Leave()
		all[0].Close()
		net.Cut(net.Host("10.0.0.2"), net.Host("10.0.0.3"))
		time.Sleep(5 * time.Minute)
		if !agree(all[1:2], 1) || !agree(all[2:], 1) {
			t.Errorf("members = %q and %q, want each replica alone", all[1].Roster().names(), all[2].Roster().names())
		}
		net.HealAll()
		within(t, 10*time.Second, "the split is healed", func() bool { return agree(all[1:], 2) })
	})
}

func TestLeave(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		all := startAll(t, net, 4)
		leaving := all[3]
		leaving.Announce()
		within(t, 500*time.Millisecond, "all assign the partitions to others", func() bool {
			for _, m := range all {
				if d := m.Roster().ByID(leaving.Self().ID); !d.Leaving || m.Roster().Partitions(d) != 0 {
					return false
				}
			}
			return true
		})
		if err := leaving.AwaitAgreement(t.Context()); err != nil {
			t.Error(err)
		}
		began := time.Now()
		leaving.Leave()
		if time.Since(began) > leaveTimeout {
			t.Errorf("Leave() took %v, want at most %v", time.Since(began), leaveTimeout)
		}
		within(t, 100*time.Millisecond, "all have heard the leave message", func() bool { return agree(all[:3], 3) })
	})
}

// The peer of a member stays the same while other members come and go, and if gossip was wrong.
// The peer of a former member is closed later.
func TestPeersOutliveViews(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		all := startAll(t, net, 3)
		a, b, c := all[0], all[1], all[2]
		peerOf := func(m *Membership) *transport.Peer {
			if found := a.Roster().ByID(m.Self().ID); found != nil {
				return found.Peer
			}
			return nil
		}
		peerB, peerC := peerOf(b), peerOf(c)
		net.Host("10.0.0.2").SetDelay(5 * time.Second)
		within(t, 5*time.Second, "gossip gives up b", func() bool { return a.Roster().names() == "a c" })
		if peerOf(b) != peerB || !peerB.Health().IsReachable() {
			t.Error("the peer of b was closed, although b answers")
		}
		net.Host("10.0.0.2").SetDelay(0)
		within(t, 10*time.Second, "b is back", func() bool { return agree(all, 3) })
		c.Leave()
		c.Close()
		within(t, time.Second, "c has left", func() bool { return a.Roster().names() == "a b" })
		time.Sleep(peerGracePeriod + 2*peerCloseDelay)
		if peerOf(b) != peerB || !peerB.Health().IsReachable() {
			t.Error("b has another peer")
		}
		if _, err := peerC.Call(t.Context(), 1, nil); !errors.Is(err, transport.ErrClosed) {
			t.Errorf("Call(c) = %v, want ErrClosed", err)
		}
	})
}

func TestAdvertise(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		c := at(net, "10.0.0.1", "")
		c.Advertise = "192.0.2.1:7000"
		if self := start(t, c).Self(); self.Name != "192.0.2.1:7000" || self.Address != self.Name {
			t.Errorf("Self() = %+v, want 192.0.2.1:7000 as name and address", self)
		}
	})
}

// An error of Open names the field to change, and leaves no port open.
func TestOpenFails(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		c := at(net, "10.0.0.1", "a")
		c.Bind = "10.0.0.2:7946"
		if _, err := Open(c); err == nil || !strings.Contains(err.Error(), "cluster: Config.Bind: ") {
			t.Errorf("Open(another host's address) = %v, want an error about Config.Bind", err)
		}
		start(t, at(net, "10.0.0.1", "a"))
		if _, err := Open(at(net, "10.0.0.1", "b")); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("Open(port in use) = %v, want EADDRINUSE", err)
		}
	})
}

// All other tests run on a simulated network.
func TestTwoReplicasOnLoopback(t *testing.T) {
	open := func(name string, seeds ...string) *Membership {
		c := at(simnet.New(simnet.Options{}), "10.0.0.1", name)
		c.Network, c.Bind, c.Seeds, c.Secret, c.Timeout = nil, "127.0.0.1:0", seeds, []byte("secret"), 5*time.Second
		return start(t, c)
	}
	a := open("a")
	b := open("b", a.Self().Address)
	within(t, 10*time.Second, "both have the same view", func() bool { return agree([]*Membership{a, b}, 2) })
	if err := b.AwaitAgreement(t.Context()); err != nil {
		t.Error(err)
	}
	b.Leave()
	b.Close()
	within(t, 10*time.Second, "the other has heard the leave message", func() bool { return agree([]*Membership{a}, 1) })
}
