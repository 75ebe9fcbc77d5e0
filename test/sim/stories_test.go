package sim_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/sim"
)

const ms = time.Millisecond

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
		"one broken link": sim.Story(sim.Setup{Replicas: 3},
			sim.Event{Kind: "cut link", Nodes: []int{1, 2}, For: 3000 * ms},
			sim.Event{At: 6000 * ms, Kind: "reset streams", Nodes: []int{2, 3}}),
		"silent owner": sim.Story(sim.Setup{Replicas: 4},
			sim.Event{Kind: "silent streams", Nodes: []int{1}, For: 1500 * ms}),
		"all are silent": sim.Story(sim.Setup{Replicas: 5},
			sim.Event{Kind: "all silent", For: 3000 * ms}),
		"crash": sim.Story(sim.Setup{Replicas: 4},
			sim.Event{At: 1000 * ms, Kind: "power loss", Nodes: []int{2}}),
		"a zone crashes": sim.Story(sim.Setup{Replicas: 4, Zones: 2, Idle: true},
			sim.Event{Kind: "power loss", Nodes: []int{1, 3}}),
		"workers vanish": sim.Story(sim.Setup{Replicas: 2},
			sim.Event{Kind: "workers", Nodes: []int{3, 4}, For: 2000 * ms}),
		"below MinReplicas": sim.Story(sim.Setup{Replicas: 3, MinReplicas: 2},
			sim.Event{Kind: "split", Nodes: []int{3}, For: 4000 * ms}),
		"regions": sim.Story(sim.Setup{Replicas: 3, Zones: 3, Distance: 60 * ms},
			sim.Event{Kind: "restart", Nodes: []int{2}}),
		"restart of all": sim.Story(sim.Setup{Replicas: 3, Disks: "shared"},
			sim.Event{Kind: "close all"}),
		"split": sim.Story(sim.Setup{Replicas: 3},
			sim.Event{Kind: "split", Nodes: []int{2}, For: 4000 * ms}),
	})
}

// These events have promises of their own, around the table.
func TestOtherPromises(t *testing.T) {
	sim.Long(t)
	checkAll(t, map[string]sim.Schedule{
		"an outsider doesn't look healthy": sim.Story(sim.Setup{Replicas: 2, MinReplicas: 2, Idle: true},
			sim.Event{Kind: "wrong seed", Nodes: []int{3}},
			sim.Event{Kind: "wrong secret", Nodes: []int{4}}),
		"the storage is hostile": sim.Story(sim.Setup{Replicas: 2, Disks: "shared"},
			sim.Event{Kind: "undeletable snapshot", Nodes: []int{1}},
			sim.Event{At: 9000 * ms, Kind: "forged snapshots", Nodes: []int{2}}),
		"a snapshot can't be deleted": sim.Story(sim.Setup{Replicas: 2, Disks: "shared", Light: true},
			sim.Event{At: 9000 * ms, Kind: "undeletable snapshot", Nodes: []int{1}},
			sim.Event{At: 60_000 * ms, Kind: "slow storage", For: 100 * ms}),
		"a day ends during a takeover": sim.Story(sim.Setup{Replicas: 3},
			sim.Event{Kind: "midnight", For: 1500 * ms},
			sim.Event{At: 1000 * ms, Kind: "kill", Nodes: []int{2}}),
		"a day ends late for a bucket that has moved": {Seed: 161095, Setup: sim.Setup{Replicas: 3, Workers: 2, MinReplicas: 3, MemoryMiB: 4, Hurried: true, Undrained: true}, Bursts: []sim.Burst{{
			{Kind: "join", Nodes: []int{6}},
			{At: 291 * ms, Kind: "all slow", For: 2185 * ms, By: 110 * ms},
			{At: 662 * ms, Kind: "leave", Nodes: []int{2}},
			{At: 3769 * ms, Kind: "midnight", For: 1965 * ms},
			{At: 5869 * ms, Kind: "change limit", Nodes: []int{3}},
		}}},
		"a slow replica falls silent": {Seed: 181803, Setup: sim.Setup{Replicas: 3, Workers: 1, Zones: 2, MinReplicas: 3, MemoryMiB: 4, Disks: "shared", Undrained: true}, Bursts: []sim.Burst{{
			{Kind: "slow host", Nodes: []int{3}, For: 3165 * ms, By: 138 * ms},
			{At: 88 * ms, Kind: "all silent", For: 1683 * ms},
			{At: 1200 * ms, Kind: "slow host", Nodes: []int{3}, For: 1250 * ms, By: 111 * ms},
			{At: 1375 * ms, Kind: "slow storage", For: 2918 * ms},
			{At: 5765 * ms, Kind: "failing storage", For: 5292 * ms},
		}}},
		"a successor reaches no standby, and a newcomer passes requests on": {Seed: 180337, Setup: sim.Setup{Replicas: 5, Zones: 3, Distance: 33 * ms}, Bursts: []sim.Burst{{
			{Kind: "kill and restart", Nodes: []int{3}, For: 6735 * ms},
			{At: 147 * ms, Kind: "kill and restart", Nodes: []int{1}, For: 2301 * ms},
			{At: 1625 * ms, Kind: "change limit", Nodes: []int{3}},
			{At: 1733 * ms, Kind: "forgotten streams", Nodes: []int{4}},
			{At: 2346 * ms, Kind: "silent streams", Nodes: []int{1, 4}, For: 601 * ms},
		}}},
		"a silence holds back the request of a client that has hung up": {Seed: 180070, Setup: sim.Setup{Replicas: 6, Workers: 2, MinReplicas: 2, Disks: "own", Hurried: true, Light: true}, Bursts: []sim.Burst{{
			{Kind: "all silent", For: 46658 * ms},
			{At: 4805 * ms, Kind: "midnight", For: 8950 * ms},
			{At: 4964 * ms, Kind: "leave", Nodes: []int{2}},
			{At: 49216 * ms, Kind: "kill and restart", Nodes: []int{3}, For: 505 * ms},
		}}},
		"a newcomer leaves during a crash loop": {Seed: 161121, Setup: sim.Setup{Replicas: 5, MinReplicas: 5}, Bursts: []sim.Burst{{
			{Kind: "power loss", Nodes: []int{2, 5}},
			{At: 3063 * ms, Kind: "kill", Nodes: []int{1}},
			{At: 3390 * ms, Kind: "wrong seed", Nodes: []int{6}},
			{At: 6273 * ms, Kind: "join", Nodes: []int{7, 8, 9}},
		}, {
			{Kind: "crash loop", Nodes: []int{4}, For: 3451 * ms},
			{At: 617 * ms, Kind: "short visit", Nodes: []int{10}, For: 3 * ms},
			{At: 1216 * ms, Kind: "join", Nodes: []int{11, 12}},
			{At: 1247 * ms, Kind: "workers", Nodes: []int{13}, For: 545 * ms},
		}}},
		"a full log refunds a charge that it had no room for": {Seed: 120166, Setup: sim.Setup{Replicas: 5, MinReplicas: 2, Hurried: true, Light: true}, Bursts: []sim.Burst{{
			{Kind: "forgotten streams", Nodes: []int{3}},
			{At: 284 * ms, Kind: "change limit", Nodes: []int{4}},
		}}},
		"calendars follow a corrected clock": sim.Story(sim.Setup{Replicas: 3, Idle: true},
			sim.Event{Kind: "clocks corrected", By: 6 * time.Hour},
			sim.Event{At: 1000 * ms, Kind: "kill", Nodes: []int{2}}),
	})
}

// After a split, a partition has two owners for a moment, and both send copies.
func TestCrashAfterSplit(t *testing.T) {
	sim.Long(t)
	schedules := map[string]sim.Schedule{}
	for delay := 150 * ms; delay <= 450*ms; delay += 100 * ms {
		schedules[delay.String()] = sim.Story(sim.Setup{Replicas: 3, Zones: 3},
			sim.Event{Kind: "split", Nodes: []int{2}, For: 4500 * ms},
			sim.Event{At: 4500*ms + delay, Kind: "kill", Nodes: []int{1}})
	}
	checkAll(t, schedules)
}

// The workers tell the new replicas of the old ones, so each new replica sees crashes before it meets the others.
func TestWorkersOutliveRestart(t *testing.T) {
	sim.Long(t)
	schedules := map[string]sim.Schedule{}
	for _, distance := range []time.Duration{30 * ms, 65 * ms, 120 * ms} {
		for _, replicas := range []int{3, 4} {
			setup := sim.Setup{Replicas: replicas, Workers: 2, Zones: 3, Distance: distance}
			schedules[fmt.Sprint(replicas, " replicas, ", distance)] = sim.Story(setup,
				sim.Event{Kind: "kill all"},
				sim.Event{At: 6600 * ms, Kind: "kill all"})
		}
	}
	checkAll(t, schedules)
}

func TestMembersChange(t *testing.T) {
	sim.Check(t, sim.Story(sim.Setup{Replicas: 3},
		sim.Event{Kind: "join", Nodes: []int{4}},
		sim.Event{At: 100 * ms, Kind: "leave", Nodes: []int{1}}))
}

// Each of these bugs was found in a random schedule, which was then shrunk.
func TestRegressions(t *testing.T) {
	sim.Long(t)
	checkAll(t, map[string]sim.Schedule{
		"a short deadline got past a block": sim.Story(sim.Setup{Replicas: 3, Hurried: true}),
		"a lower limit locked keys out": sim.Story(sim.Setup{Replicas: 3, Idle: true},
			sim.Event{Kind: "change limit", Nodes: []int{1}}),
		"a flood denied the new keys of another limit": sim.Story(sim.Setup{Replicas: 3, MemoryMiB: 4},
			sim.Event{Kind: "flood", Nodes: []int{2}}),
		"a replica without room dropped buckets": sim.Story(sim.Setup{Replicas: 3, Idle: true},
			sim.Event{Kind: "small replica", Nodes: []int{4}, For: 2677 * ms}),
		"crashed replicas looked alive, so nobody loaded their snapshots": sim.Story(sim.Setup{Replicas: 4, Disks: "shared", Idle: true},
			sim.Event{Kind: "power loss", Nodes: []int{2, 3}}),
		"no log named the loss of owner and standby": sim.Story(sim.Setup{Replicas: 4, Idle: true},
			sim.Event{Kind: "power loss", Nodes: []int{1, 2}}),
		"a leaver dropped the copies of a crashed owner": sim.Story(sim.Setup{Replicas: 4, Idle: true},
			sim.Event{Kind: "kill", Nodes: []int{1}},
			sim.Event{At: 300 * ms, Kind: "leave", Nodes: []int{2}}),
		"a takeover overwrote the copies of a standby that was cut off": sim.Story(sim.Setup{Replicas: 4, Idle: true},
			sim.Event{At: 285 * ms, Kind: "kill", Nodes: []int{1}},
			sim.Event{At: 395 * ms, Kind: "split", Nodes: []int{4}, For: 5697 * ms}),
		"a forgotten connection stopped all copies for a minute": sim.Story(sim.Setup{Replicas: 3},
			sim.Event{Kind: "forgotten streams", Nodes: []int{2}}),
		"a snapshot from before a correction of the clocks ended windows early": sim.Story(sim.Setup{Replicas: 2, Disks: "shared", Idle: true},
			sim.Event{Kind: "clocks corrected", By: -3 * time.Hour},
			sim.Event{At: 10 * ms, Kind: "kill all"}),
		"the busier side of a split has the smaller count": {Seed: 671, Setup: sim.Setup{Replicas: 5}, Bursts: []sim.Burst{{
			{At: 3454 * ms, Kind: "split", Nodes: []int{1, 3}, For: 5727 * ms},
		}}},
		"a leaver gave slots to a member that an asker didn't know yet": {Seed: 50, Setup: sim.Setup{Replicas: 5}, Bursts: []sim.Burst{{
			{Kind: "change limit", Nodes: []int{5}},
			{At: 344 * ms, Kind: "leave", Nodes: []int{4}},
			{At: 363 * ms, Kind: "join", Nodes: []int{7}},
		}}},
		"requests under a concurrency limit kept Close from returning": sim.Story(sim.Setup{Replicas: 2, Undrained: true},
			sim.Event{Kind: "kill", Nodes: []int{1}},
			sim.Event{At: 300 * ms, Kind: "restart", Nodes: []int{2}}),
		"a paused replica without room stayed uncertain": {Seed: 287, Setup: sim.Setup{Replicas: 3, MemoryMiB: 4, Undrained: true}, Bursts: []sim.Burst{{
			{Kind: "flood", Nodes: []int{3}},
			{At: 1646 * ms, Kind: "flood", Nodes: []int{1}},
			{At: 2145 * ms, Kind: "leave", Nodes: []int{2}},
			{At: 4039 * ms, Kind: "pause", Nodes: []int{3}, For: 2586 * ms},
		}}},
		"a replica that was closed just after Start exited with partitions": sim.Story(sim.Setup{Replicas: 3},
			sim.Event{At: 35 * ms, Kind: "short visit", Nodes: []int{4}, For: 10 * ms}),
		"a crash kept the refused requests of TakeAll charged": sim.Story(sim.Setup{Replicas: 3},
			sim.Event{At: 2000 * ms, Kind: "kill", Nodes: []int{1}}),
		"a late refund turned a refusal of TakeAll into an error": sim.Story(sim.Setup{Replicas: 3, Distance: 50 * ms},
			sim.Event{At: 2000 * ms, Kind: "all silent", For: 1000 * ms}),
		"a refused request stayed charged after a late answer": sim.Story(sim.Setup{Replicas: 3},
			sim.Event{Kind: "all slow", For: 3000 * ms, By: 100 * ms}),
		"the failure policy ignored what the replica knew": sim.Story(sim.Setup{Replicas: 3},
			sim.Event{At: 2000 * ms, Kind: "all silent", For: 650 * ms}),
		"a late charge counted tokens that had come back": sim.Story(sim.Setup{Replicas: 3, Workers: 1},
			sim.Event{Kind: "split", Nodes: []int{4}, For: 6000 * ms}),
		"below MinReplicas, the failure policy decided in place of the buckets": sim.Story(sim.Setup{Replicas: 3, MinReplicas: 3},
			sim.Event{Kind: "restart", Nodes: []int{1}, For: 2000 * ms}),
		"below MinReplicas, nobody took over": sim.Story(sim.Setup{Replicas: 3, MinReplicas: 3, Idle: true},
			sim.Event{Kind: "kill and restart", Nodes: []int{1}, For: 61_000 * ms},
			sim.Event{At: 60_000 * ms, Kind: "kill and restart", Nodes: []int{2}, For: 1000 * ms}),
		"workers that had vanished delayed a takeover": sim.Story(sim.Setup{Replicas: 3},
			sim.Event{Kind: "workers", Nodes: []int{4, 5, 6, 7, 8, 9, 10, 11, 12, 13}, For: 1000 * ms},
			sim.Event{At: 2000 * ms, Kind: "kill", Nodes: []int{2}}),
		"a new owner didn't know the running requests of workers": sim.Story(sim.Setup{Replicas: 3, Workers: 2},
			sim.Event{At: 5000 * ms, Kind: "kill", Nodes: []int{1}}),
		"a replica that crashed in a loop kept its partitions from a takeover": sim.Story(sim.Setup{Replicas: 4},
			sim.Event{Kind: "crash loop", Nodes: []int{1}, For: 10_000 * ms}),
		"between regions, a request missed the next owner of its key": sim.Story(sim.Setup{Replicas: 5, Workers: 2, Distance: 50 * ms},
			sim.Event{Kind: "join", Nodes: []int{8}},
			sim.Event{At: 100 * ms, Kind: "leave", Nodes: []int{1}}),
		"between regions, a request during a takeover was charged twice": {Seed: 268, Setup: sim.Setup{Replicas: 5, MinReplicas: 2, MemoryMiB: 4, Distance: 47 * ms, Light: true}, Bursts: []sim.Burst{{
			{Kind: "leave", Nodes: []int{1}},
			{At: 151 * ms, Kind: "power loss", Nodes: []int{2, 3}},
			{At: 338 * ms, Kind: "join", Nodes: []int{6, 7}},
		}}},
		"a new replica deleted the snapshot of a live owner": {Seed: 26360010, Setup: sim.Setup{Replicas: 3, Zones: 2, Disks: "shared", Distance: 47 * ms, Light: true}, Bursts: []sim.Burst{{
			{Kind: "join", Nodes: []int{5}},
			{At: 24746 * ms, Kind: "kill all"},
		}}},
		"replaced incarnations kept a newcomer from calling the roll": sim.Story(sim.Setup{Replicas: 3},
			sim.Event{Kind: "crash loop", Nodes: []int{1}, For: 20_000 * ms},
			sim.Event{At: 25_000 * ms, Kind: "power loss", Nodes: []int{2}}),
		"crash loops delayed a later takeover in a larger cluster": sim.Story(sim.Setup{Replicas: 6, Light: true},
			sim.Event{Kind: "crash loop", Nodes: []int{1}, For: 20_000 * ms},
			sim.Event{Kind: "crash loop", Nodes: []int{3}, For: 20_000 * ms},
			sim.Event{At: 25_000 * ms, Kind: "power loss", Nodes: []int{2, 4}}),
		"a takeover ignored newcomers that the crashed replica had given buckets": sim.Story(sim.Setup{Replicas: 4},
			sim.Event{Kind: "kill and restart", Nodes: []int{3}, For: 1200 * ms},
			sim.Event{At: 4000 * ms, Kind: "join", Nodes: []int{5, 6}},
			sim.Event{At: 4500 * ms, Kind: "kill and restart", Nodes: []int{3}, For: 600 * ms}),
		"replicas that differed about a probation delayed a takeover": sim.Story(sim.Setup{Replicas: 4},
			sim.Event{Kind: "crash loop", Nodes: []int{1}, For: 2000 * ms},
			sim.Event{At: 7000 * ms, Kind: "kill", Nodes: []int{2}},
			sim.Event{At: 7600 * ms, Kind: "join", Nodes: []int{5}}),
		"a worker heard of crashes late, after others had vanished": sim.Story(sim.Setup{Replicas: 6, Workers: 1},
			sim.Event{Kind: "workers", Nodes: []int{8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19}, For: 700 * ms},
			sim.Event{At: 1200 * ms, Kind: "power loss", Nodes: []int{3, 5}}),
		"calls of a storage that hung piled up": sim.Story(sim.Setup{Replicas: 2, Disks: "shared", Light: true},
			sim.Event{Kind: "hanging storage", For: 60_000 * ms}),
		"after a split, askers turned from a displaced owner to a second one": {Seed: 57435, Setup: sim.Setup{Replicas: 6, MemoryMiB: 4, Light: true}, Bursts: []sim.Burst{{
			{Kind: "leave", Nodes: []int{4}},
			{At: 89 * ms, Kind: "kill", Nodes: []int{2}},
			{At: 521 * ms, Kind: "join", Nodes: []int{7, 8}},
			{At: 20147 * ms, Kind: "split", Nodes: []int{5}, For: 42220 * ms},
		}}},
		"a partition moved on before the workers were counted": {Seed: 63289, Setup: sim.Setup{Replicas: 3, Workers: 2, MinReplicas: 2, Hurried: true, Undrained: true}, Bursts: []sim.Burst{{
			{Kind: "small replica", Nodes: []int{6}, For: 1843 * ms},
			{At: 324 * ms, Kind: "kill", Nodes: []int{1}},
		}}},
		"a clock step voided refunds": sim.Story(sim.Setup{Replicas: 3},
			sim.Event{Kind: "clock step", Nodes: []int{1, 2, 3}, By: 10_000 * ms}),
	})
}

// A newcomer that loses the only other replica before it has any buckets is a side of a split without the counts.
func TestOnlyHolderStarvesDuringJoin(t *testing.T) {
	sim.Long(t)
	story := func(minimum int) sim.Schedule {
		return sim.Schedule{Seed: 71469, Setup: sim.Setup{Replicas: 3, MinReplicas: minimum, Light: true}, Bursts: []sim.Burst{{
			{Kind: "leave", Nodes: []int{2}},
			{At: 545 * ms, Kind: "kill and restart", Nodes: []int{1}, For: 3762 * ms},
			{At: 4330 * ms, Kind: "starved host", Nodes: []int{3}, For: 25_767 * ms, By: 860 * ms},
		}}}
	}
	checkAll(t, map[string]sim.Schedule{"no minimum": story(0), "a minimum": story(2)})
}

// Node 1 crashes before it has tried its disk again, so nobody has read those snapshots. Later the crash costs nothing.
func TestCrashAfterFailedRestore(t *testing.T) {
	sim.Long(t)
	story := func(crash time.Duration) sim.Schedule {
		return sim.Story(sim.Setup{Replicas: 4, Disks: "own", Light: true},
			sim.Event{Kind: "failing storage", For: 1800 * ms},
			sim.Event{At: 500 * ms, Kind: "kill all"},
			sim.Event{At: crash, Kind: "kill", Nodes: []int{1}})
	}
	checkAll(t, map[string]sim.Schedule{"before the second try": story(3000 * ms), "after it": story(7000 * ms)})
}

// For some seconds only a replica without room stays. It gives up the snapshots that don't fit.
func TestOnlySmallReplicaStays(t *testing.T) {
	sim.Long(t)
	sim.Check(t, sim.Story(sim.Setup{Replicas: 2, Disks: "shared", Light: true},
		sim.Event{At: 3000 * ms, Kind: "crash loop", Nodes: []int{2}, For: 4600 * ms},
		sim.Event{At: 3200 * ms, Kind: "restart", Nodes: []int{1}, For: 400 * ms},
		sim.Event{At: 3800 * ms, Kind: "small replica", Nodes: []int{3}, For: 2600 * ms}))
}

// Node 1 reaches only node 3, and makes it the standby. Counts may be lost only if both crash.
func TestSubstituteStandby(t *testing.T) {
	sim.Long(t)
	silence := sim.Event{Kind: "silent streams", Nodes: []int{1, 3}, For: 2171 * ms}
	standby := sim.Event{At: 1400 * ms, Kind: "kill", Nodes: []int{3}}
	owner := sim.Event{At: 2221 * ms, Kind: "kill", Nodes: []int{1}}
	setup := sim.Setup{Replicas: 4, Distance: 12 * ms, Light: true}
	checkAll(t, map[string]sim.Schedule{
		"the owner crashes": sim.Story(setup, silence, owner),
		"both crash":        sim.Story(setup, silence, standby, owner),
	})
}

// Node 3 gets partitions from the leaver. Their planned standby is paused, so node 5 has the copies.
func TestSuccessorCrashesWithItsStandby(t *testing.T) {
	sim.Long(t)
	t.Parallel()
	sim.Check(t, sim.Schedule{Seed: 91252, Setup: sim.Setup{Replicas: 5, Idle: true}, Bursts: []sim.Burst{{
		{Kind: "pause", Nodes: []int{4}, For: 3647 * ms},
		{At: 294 * ms, Kind: "leave", Nodes: []int{1}},
		{At: 914 * ms, Kind: "kill", Nodes: []int{5}},
		{At: 950 * ms, Kind: "power loss", Nodes: []int{3}},
	}}})
}

// Node 6 has no room, so the leaver gives partitions to node 4, for which no ring has planned them.
func TestSubstituteOwner(t *testing.T) {
	sim.Long(t)
	t.Parallel()
	sim.Check(t, sim.Schedule{Seed: 91073, Setup: sim.Setup{Replicas: 4, Workers: 1, MinReplicas: 4}, Bursts: []sim.Burst{{
		{Kind: "small replica", Nodes: []int{6}, For: 2284 * ms},
		{At: 601 * ms, Kind: "restart", Nodes: []int{2}},
		{At: 1344 * ms, Kind: "pause", Nodes: []int{4}, For: 3265 * ms},
	}}})
}

// The last copy of node 2 waits for its paused standby, and no later one corrects its age.
func TestOwnerCrashesWhileStandbyIsPaused(t *testing.T) {
	sim.Long(t)
	t.Parallel()
	sim.Check(t, sim.Story(sim.Setup{Replicas: 2},
		sim.Event{Kind: "pause", Nodes: []int{1}, For: 3800 * ms},
		sim.Event{At: 400 * ms, Kind: "kill and restart", Nodes: []int{2}, For: 2800 * ms}))
}

// Node 2 substitutes for a silent standby. It is given up before the owner can tell it to drop its copies.
func TestSubstituteMissesItsDrop(t *testing.T) {
	sim.Long(t)
	t.Parallel()
	sim.Check(t, sim.Schedule{Seed: 191708, Setup: sim.Setup{Replicas: 3, Workers: 2}, Bursts: []sim.Burst{{
		{Kind: "kill and restart", Nodes: []int{3}, For: 4552 * ms},
		{At: 5143 * ms, Kind: "forgotten streams", Nodes: []int{1}},
		{At: 5469 * ms, Kind: "lost packets", For: 1718 * ms},
		{At: 10_237 * ms, Kind: "split", Nodes: []int{2}, For: 4576 * ms},
	}}})
}

// One small replica names the other as the owner, which then refuses a copy while its transfer is waiting.
func TestSuccessorHasNoRoom(t *testing.T) {
	sim.Long(t)
	t.Parallel()
	sim.Check(t, sim.Schedule{Seed: 191830, Setup: sim.Setup{Replicas: 4, Workers: 2, Zones: 3, MinReplicas: 4, Light: true}, Bursts: []sim.Burst{{
		{Kind: "small replica", Nodes: []int{7}, For: 2140 * ms},
		{At: 196 * ms, Kind: "kill and restart", Nodes: []int{2}, For: 6000 * ms},
		{At: 319 * ms, Kind: "small replica", Nodes: []int{8}, For: 1457 * ms},
	}}})
}

// Node 4 hasn't seen its own crash loop, so it gives the visitor a shorter probation than it may get elsewhere.
func TestVisitAfterCrashLoop(t *testing.T) {
	sim.Long(t)
	stories := map[string]sim.Schedule{}
	for _, after := range []time.Duration{100 * ms, 300 * ms} {
		stories[after.String()] = sim.Story(sim.Setup{Replicas: 6, Disks: "shared", Light: true},
			sim.Event{Kind: "crash loop", Nodes: []int{4}, For: 2000 * ms},
			sim.Event{At: 6000 * ms, Kind: "kill", Nodes: []int{1}},
			sim.Event{At: 6000*ms + after, Kind: "short visit", Nodes: []int{7}, For: 1 * ms})
	}
	checkAll(t, stories)
}

// The visitor has missed the first crash, so it gives node 7 no probation. The others see the loop only later.
func TestVisitAndJoinAsCrashLoopBegins(t *testing.T) {
	sim.Long(t)
	stories := map[string]sim.Schedule{}
	for _, after := range []time.Duration{390 * ms, 410 * ms, 430 * ms, 450 * ms, 470 * ms, 490 * ms} {
		stories[after.String()] = sim.Story(sim.Setup{Replicas: 4, Light: true, Undrained: true},
			sim.Event{At: 4000 * ms, Kind: "crash loop", Nodes: []int{3}, For: 2500 * ms},
			sim.Event{At: 4268 * ms, Kind: "short visit", Nodes: []int{6}, For: 878 * ms},
			sim.Event{At: 4000*ms + after, Kind: "join", Nodes: []int{7}})
	}
	checkAll(t, stories)
}

// Gossip is so busy with vanished workers that it still takes the incarnations of a crash loop for alive when the last one ends.
func TestEndAfterCrashLoop(t *testing.T) {
	sim.Long(t)
	t.Parallel()
	var workers []int
	for n := range 23 {
		workers = append(workers, 4+n)
	}
	sim.Check(t, sim.Story(sim.Setup{Replicas: 3, Light: true},
		sim.Event{Kind: "workers", Nodes: workers, For: 900 * ms},
		sim.Event{At: 126 * ms, Kind: "crash loop", Nodes: []int{1}, For: 3930 * ms},
		sim.Event{At: 8400 * ms, Kind: "kill", Nodes: []int{1}}))
}

// Connections to a distant newcomer take a while. Neither requests nor copies may depend on them meanwhile.
func TestJoinInAnotherRegion(t *testing.T) {
	sim.Long(t)
	checkAll(t, map[string]sim.Schedule{
		"requests": {Seed: 190580, Setup: sim.Setup{Replicas: 4, Zones: 2, Distance: 40 * ms}, Bursts: []sim.Burst{{
			{Kind: "change limit", Nodes: []int{1}},
			{At: 2183 * ms, Kind: "join", Nodes: []int{5, 6}},
			{At: 2268 * ms, Kind: "workers", Nodes: []int{7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36}, For: 2318 * ms},
		}}},
		"copies": {Seed: 191155, Setup: sim.Setup{Replicas: 4, Zones: 2, Distance: 73 * ms, Hurried: true}, Bursts: []sim.Burst{{
			{At: 308 * ms, Kind: "join", Nodes: []int{6, 7}},
			{At: 885 * ms, Kind: "leave", Nodes: []int{7}},
			{At: 1102 * ms, Kind: "kill", Nodes: []int{3}},
		}}},
	})
}

func TestLeaverFindsNoOwnerBelowMinimum(t *testing.T) {
	sim.Long(t)
	t.Parallel()
	sim.Check(t, sim.Story(sim.Setup{Replicas: 6, MinReplicas: 5, Light: true},
		sim.Event{Kind: "power loss", Nodes: []int{3, 4, 6}},
		sim.Event{At: 17_000 * ms, Kind: "leave", Nodes: []int{2}},
		sim.Event{At: 30_000 * ms, Kind: "join", Nodes: []int{8, 9, 10}}))
}

// Node 1 still hears the owners that have replaced it as their standby. When the substitute crashes, its side has no copy.
func TestSubstituteCrashesBehindOneWayLink(t *testing.T) {
	sim.Long(t)
	t.Parallel()
	sim.Check(t, sim.Schedule{Seed: 190509, Setup: sim.Setup{Replicas: 3}, Bursts: []sim.Burst{{
		{Kind: "one-way link", Nodes: []int{1, 3}, For: 3794 * ms},
		{At: 1378 * ms, Kind: "kill", Nodes: []int{2}},
	}}})
}

// Node 2 charges a request as the standby, after its client has hung up. Then the buckets are lost, and node 2 is the
// next owner. It gets the refund, and still knows its answer.
func TestRefundOutlastsLostBuckets(t *testing.T) {
	sim.Long(t)
	t.Parallel()
	sim.Check(t, sim.Schedule{Seed: 270746, Setup: sim.Setup{Replicas: 3, Distance: 54 * ms, Hurried: true}, Bursts: []sim.Burst{{
		{Kind: "close all"},
		{At: 2976 * ms, Kind: "workers", Nodes: []int{4, 5, 6, 7, 8}, For: 2651 * ms},
		{At: 6058 * ms, Kind: "all slow", For: 2764 * ms, By: 162 * ms},
		{At: 8398 * ms, Kind: "join", Nodes: []int{9}},
		{At: 10123 * ms, Kind: "power loss", Nodes: []int{3, 9}},
	}}})
}

// No key has an owner for a minute. The worker admits more requests than it has room to report, and counts the rest.
func TestOutageFillsTheReports(t *testing.T) {
	sim.Long(t)
	t.Parallel()
	sim.Check(t, sim.Schedule{Seed: 291393, Setup: sim.Setup{Replicas: 4, Workers: 1, Zones: 2, MinReplicas: 4, MemoryMiB: 4, Hurried: true, Light: true}, Bursts: []sim.Burst{{
		{Kind: "kill and restart", Nodes: []int{1}, For: 57_479 * ms},
		{At: 392 * ms, Kind: "close all"},
	}}})
}

// After the split, node 1 meets the others one by one, and must not make the first of them a second owner.
func TestSplitEndsMemberByMember(t *testing.T) {
	sim.Long(t)
	t.Parallel()
	sim.Check(t, sim.Schedule{Seed: 270825, Setup: sim.Setup{Replicas: 3, MinReplicas: 1, Light: true}, Bursts: []sim.Burst{{
		{Kind: "workers", Nodes: []int{4, 5}, For: 2852 * ms},
		{At: 1485 * ms, Kind: "split", Nodes: []int{1}, For: 47_442 * ms},
		{At: 1693 * ms, Kind: "split", Nodes: []int{1}, For: 5199 * ms},
	}}})
}

// Without a replica that stays up, workers find no owner, however long that lasts. Afterwards they must find one.
func TestOnlyWorkersRemain(t *testing.T) {
	sim.Long(t)
	setup := sim.Setup{Replicas: 2, Workers: 1, Light: true}
	checkAll(t, map[string]sim.Schedule{
		"beside a crash loop": sim.Story(setup,
			sim.Event{Kind: "crash loop", Nodes: []int{1}, For: 40_000 * ms},
			sim.Event{At: 4000 * ms, Kind: "kill and restart", Nodes: []int{2}, For: 40_000 * ms}),
		"alone": sim.Story(setup,
			sim.Event{Kind: "kill and restart", Nodes: []int{1}, For: 25_000 * ms},
			sim.Event{At: 4000 * ms, Kind: "kill and restart", Nodes: []int{2}, For: 25_000 * ms}),
	})
}

// While only one zone has replicas, owner and standby share it. Only then may its crash lose their keys.
func TestZoneCrashesWhileAnotherShrinks(t *testing.T) {
	sim.Long(t)
	setup := sim.Setup{Replicas: 5, Zones: 2, Light: true}
	checkAll(t, map[string]sim.Schedule{
		"the other keeps a replica": sim.Story(setup,
			sim.Event{Kind: "leave", Nodes: []int{4}},
			sim.Event{At: 2500 * ms, Kind: "kill", Nodes: []int{3, 5}}),
		"the other has left": sim.Story(setup,
			sim.Event{Kind: "leave", Nodes: []int{2, 4}},
			sim.Event{At: 2500 * ms, Kind: "kill", Nodes: []int{3, 5}}),
		"the other is just coming back": sim.Story(setup,
			sim.Event{Kind: "leave", Nodes: []int{4}},
			sim.Event{At: 900 * ms, Kind: "crash loop", Nodes: []int{2}, For: 7700 * ms},
			sim.Event{At: 8800 * ms, Kind: "kill", Nodes: []int{3}},
			sim.Event{At: 9400 * ms, Kind: "kill", Nodes: []int{5}}),
	})
}
