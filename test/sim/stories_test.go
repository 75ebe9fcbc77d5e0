package sim_test

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/sim"
)

const ms = time.Millisecond

// story returns a schedule with one burst.
func story(setup sim.Setup, events ...sim.Event) sim.Schedule {
	return sim.Schedule{Seed: 1, Setup: setup, Bursts: []sim.Burst{events}}
}

func checkAll(t *testing.T, schedules map[string]sim.Schedule) {
	for name, s := range schedules {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			sim.Check(t, s)
		})
	}
}

// A fault that comes alone has the tightest bounds. These schedules show each row of the table of promises.
func TestRows(t *testing.T) {
	sim.Long(t)
	checkAll(t, map[string]sim.Schedule{
		"one broken link": story(sim.Setup{Replicas: 3},
			sim.Event{Kind: "cut link", Nodes: []int{1, 2}, For: 3000 * ms},
			sim.Event{At: 6000 * ms, Kind: "reset streams", Nodes: []int{2, 3}}),
		"silent owner": story(sim.Setup{Replicas: 4},
			sim.Event{Kind: "silent streams", Nodes: []int{1}, For: 1500 * ms}),
		"all are silent": story(sim.Setup{Replicas: 5},
			sim.Event{Kind: "all silent", For: 3000 * ms}),
		"crash": story(sim.Setup{Replicas: 4},
			sim.Event{At: 1000 * ms, Kind: "power loss", Nodes: []int{2}}),
		"restart of all": story(sim.Setup{Replicas: 3, Disks: "shared"},
			sim.Event{Kind: "close all"}),
		"split": story(sim.Setup{Replicas: 3},
			sim.Event{Kind: "split", Nodes: []int{2}, For: 4000 * ms}),
	})
}

func TestMembersChange(t *testing.T) {
	sim.Check(t, story(sim.Setup{Replicas: 3},
		sim.Event{Kind: "join", Nodes: []int{4}},
		sim.Event{At: 100 * ms, Kind: "leave", Nodes: []int{1}}))
}

// Each of these bugs was found in a random schedule, which was then shrunk.
func TestRegressions(t *testing.T) {
	sim.Long(t)
	checkAll(t, map[string]sim.Schedule{
		"a short deadline got past a block": story(sim.Setup{Replicas: 3, Hurried: true}),
		"a lower limit locked keys out": story(sim.Setup{Replicas: 3, Idle: true},
			sim.Event{Kind: "change limit", Nodes: []int{1}}),
		"a flood denied the new keys of another limit": story(sim.Setup{Replicas: 3, MemoryMiB: 4},
			sim.Event{Kind: "flood", Nodes: []int{2}}),
	})
}
