package membership

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/shoal-dev/shoal/internal/clock"
)

func TestResolveSeeds(t *testing.T) {
	for _, tt := range []struct {
		seeds, want []string
		fails       bool
	}{
		{nil, nil, false},
		{[]string{"10.0.0.1:7946", "10.0.0.1:1"}, []string{"10.0.0.1:7946", "10.0.0.1:1"}, false},
		{[]string{"[fd00::1]:7946", "[::ffff:10.0.0.1]:2"}, []string{"[fd00::1]:7946", "10.0.0.1:2"}, false},
		{[]string{"no..name:7946", "10.0.0.1:1"}, []string{"10.0.0.1:1"}, true}, // DNS isn't asked for such a name
	} {
		if got, err := newLookupOwner(t).dns.resolve(t.Context(), tt.seeds); !slices.Equal(got, tt.want) || (err != nil) != tt.fails {
			t.Errorf("resolve(%q) = %q, %v; want %q, failure %t", tt.seeds, got, err, tt.want, tt.fails)
		}
	}
	if got, err := newLookupOwner(t).dns.resolve(t.Context(), []string{"localhost:7946"}); err != nil || !slices.Contains([]string{"127.0.0.1:7946", "[::1]:7946"}, got[0]) {
		t.Errorf("resolve(localhost:7946) = %q, %v; want a loopback address", got, err)
	}
}

func TestAddressesToJoin(t *testing.T) {
	set := func(addresses []string) map[string]bool {
		s := map[string]bool{}
		for _, a := range addresses {
			s[a] = true
		}
		return s
	}
	var ten []string
	for i := range 10 {
		ten = append(ten, fmt.Sprintf("10.0.0.%d:7946", i+1))
	}
	for _, tt := range []struct {
		name          string
		missing, lost []string
		count         int      // of addresses in one search
		from          []string // in many searches each of these is chosen
	}{
		{name: "nothing is missing"},
		{name: "many missing seeds", missing: ten, count: maxJoins, from: ten},
		{name: "many lost members", lost: ten, count: maxLostJoins, from: ten},
		{name: "a seed and a lost member", missing: ten[:1], lost: ten[1:2], count: 2, from: ten[:2]},
		{name: "a seed that is a lost member", missing: ten[:1], lost: ten[:1], count: 1, from: ten[:1]},
	} {
		chosen := map[string]bool{}
		for range 200 {
			join := chooseJoinTargets(tt.missing, set(tt.lost))
			if len(join) != tt.count {
				t.Fatalf("%s: chooseJoinTargets() = %q, want %d addresses", tt.name, join, tt.count)
			}
			maps.Copy(chosen, set(join))
		}
		if !maps.Equal(chosen, set(tt.from)) {
			t.Errorf("%s: all chosen addresses = %v, want %q", tt.name, chosen, tt.from)
		}
	}
}

func TestPausesOfDiscovery(t *testing.T) {
	now := time.Duration(0)
	d := discovery{m: &Membership{config: Config{Now: func() clock.Instant { return clock.Instant(now) }}}}
	d.m.roster.Store(&Roster{holders: []*Member{{}}})
	pause := minSearchInterval
	expect := func(complete bool, want ...time.Duration) {
		t.Helper()
		for _, want := range want {
			pause = d.nextInterval(pause, complete)
			if pause != want {
				t.Errorf("nextInterval() = %v, want %v", pause, want)
			}
		}
	}
	const ms, s = time.Millisecond, time.Second
	expect(false, 200*ms, 400*ms, 800*ms, s, s)
	now = fastSearchPeriod
	expect(false, 5*s, 5*s)
	d.m.hasMetPeer.Store(true)
	expect(true, 10*s, 20*s, 30*s, 30*s)
	expect(false, 5*s)
	d.m.roster.Store(&Roster{publishedAt: clock.Instant(now)}) // an asker has lost its last holder
	expect(false, s, s)
	now += fastSearchPeriod
	expect(false, 5*s)
}

// Lost members are remembered for an hour, because they may come back.
func TestLostAddresses(t *testing.T) {
	now := clock.Instant(5)
	table := newMemberTable(metadata{}, nil, func() clock.Instant { return now })
	lost, left, former, latter := nodeOf("lost", 2), nodeOf("left", 3), nodeOf("restarted", 4), nodeOf("restarted", 5)
	left.Meta = metadata{leaving: true, address: "10.0.0.3:7946"}.encode()
	latter.Meta = former.Meta // the same address
	for _, n := range []*memberlist.Node{nodeOf("alive", 1), lost, left, former, latter} {
		table.NotifyJoin(n)
	}
	for _, n := range []*memberlist.Node{lost, left, former} {
		table.NotifyLeave(n)
	}
	for _, tt := range []struct {
		after time.Duration
		want  string
	}{{0, "map[10.0.0.2:7946:true]"}, {time.Hour, "map[10.0.0.2:7946:true]"}, {time.Hour + 1, "map[]"}} {
		now = 5 + clock.Instant(tt.after)
		if alive, lost := table.addresses(); len(alive) != 2 || fmt.Sprint(lost) != tt.want {
			t.Errorf("after %v: alive %v, lost %v, want %s", tt.after, alive, lost, tt.want)
		}
	}
	table.NotifyLeave(nodeOf("alive", 1))
	if len(table.byID) != 2 {
		t.Errorf("%d incarnations are kept, want 2", len(table.byID))
	}
}

// Discover names too many addresses, and others each time.
func TestSeedsAreBounded(t *testing.T) {
	next := netip.MustParseAddr("10.0.0.0")
	m := newLookupOwner(t)
	m.config.Discover = func(context.Context) (found []string, _ error) {
		for range 2 * maxSeeds {
			next = next.Next()
			found = append(found, netip.AddrPortFrom(next, 7946).String())
		}
		return found, nil
	}
	d := &discovery{m: m, triedSeeds: map[string]bool{}}
	for range 5 {
		seeds, err := m.findSeeds(t.Context())
		if len(seeds) != maxSeeds || err != nil {
			t.Fatalf("findSeeds() = %d seeds, %v; want %d, nil", len(seeds), err, maxSeeds)
		}
		d.addUntriedSeeds(seeds[:1:1], seeds)
	}
	if len(d.triedSeeds) > 2*maxSeeds {
		t.Errorf("%d seeds are remembered, want at most %d", len(d.triedSeeds), 2*maxSeeds)
	}
}
