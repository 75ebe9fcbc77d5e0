package sim_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/size"
	"github.com/shoal-dev/shoal/test/sim"
)

const ms = time.Millisecond

// checkAll checks schedules in which no key may be forgotten, even if their faults overlap.
func checkAll(t *testing.T, schedules map[string]sim.Schedule) {
	forEach(t, schedules, checkKeepsKeys)
}

func checkPromises(t *testing.T, s sim.Schedule) { sim.Check(t, s) }

func checkKeepsKeys(t *testing.T, s sim.Schedule) {
	if cost := sim.Check(t, s); cost.Forgotten > 0 {
		t.Errorf("keys are forgotten: %+v", cost)
	}
}

func forEach(t *testing.T, schedules map[string]sim.Schedule, check func(*testing.T, sim.Schedule)) {
	t.Parallel()
	for name, s := range schedules {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			check(t, s)
		})
	}
}

// These events have promises of their own, around the table.
func TestOtherPromises(t *testing.T) {
	sim.Long(t)
	checkAll(t, map[string]sim.Schedule{
		"an outsider doesn't look healthy": sim.Story(sim.Setup{Replicas: 2, Idle: true},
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

// The workers still list the old replicas when they meet the new ones.
func TestWorkersOutliveRestart(t *testing.T) {
	size.Nightly(t)
	schedules := map[string]sim.Schedule{}
	for _, distance := range []time.Duration{30 * ms, 65 * ms, 120 * ms} {
		for _, replicas := range []int{3, 4} {
			setup := sim.Setup{Replicas: replicas, Workers: 2, Zones: 3, Distance: distance, Light: true}
			schedules[fmt.Sprint(replicas, " replicas, ", distance)] = sim.Story(setup,
				sim.Event{Kind: "kill all"},
				sim.Event{At: 6600 * ms, Kind: "kill all"})
		}
	}
	checkAll(t, schedules)
}

// Each of these bugs was found in a random schedule, which was then shrunk.
func TestRegressions(t *testing.T) {
	sim.Long(t)
	checkAll(t, map[string]sim.Schedule{
		"a short deadline got past a block": sim.Story(sim.Setup{Replicas: 3, Hurried: true}),
		"two askers kept a dead holder alive for each other": {Seed: 27005147, Setup: sim.Setup{Replicas: 6, Workers: 2, Idle: true}, Bursts: []sim.Burst{{
			{At: 175 * ms, Kind: "power loss", Nodes: []int{6}},
			{At: 273 * ms, Kind: "kill all"},
		}}},
		"two owners charged the requests of workers, and the sum had both": sim.Story(sim.Setup{Replicas: 2, Workers: 2},
			sim.Event{Kind: "holders split", Nodes: []int{1}, For: 10_000 * ms, By: 300 * ms}),
		"a renewal overtook the request for its slot": {Seed: 260014, Setup: sim.Setup{Replicas: 5, Workers: 1, Hurried: true}, Bursts: []sim.Burst{{}, {
			{Kind: "steady delay", Nodes: []int{4}, For: 14_050 * ms, By: 1353 * ms},
		}}},
		"a lower limit locked keys out": sim.Story(sim.Setup{Replicas: 3, Idle: true},
			sim.Event{Kind: "change limit", Nodes: []int{1}}),
		"crashed replicas looked alive, so nobody loaded their snapshots": sim.Story(sim.Setup{Replicas: 4, Disks: "shared", Idle: true},
			sim.Event{Kind: "power loss", Nodes: []int{2, 3}}),
		"a leaver dropped the copies of a crashed owner": sim.Story(sim.Setup{Replicas: 4, Idle: true},
			sim.Event{Kind: "kill", Nodes: []int{1}},
			sim.Event{At: 300 * ms, Kind: "leave", Nodes: []int{2}}),
		"a takeover overwrote the copies of a standby that was cut off": sim.Story(sim.Setup{Replicas: 4, Idle: true},
			sim.Event{At: 285 * ms, Kind: "kill", Nodes: []int{1}},
			sim.Event{At: 395 * ms, Kind: "split", Nodes: []int{4}, For: 5697 * ms}),
		"a snapshot from before a correction of the clocks ended windows early": sim.Story(sim.Setup{Replicas: 2, Disks: "shared", Idle: true},
			sim.Event{Kind: "clocks corrected", By: -3 * time.Hour},
			sim.Event{At: 10 * ms, Kind: "kill all"}),
		"a leaver gave slots to a member that a requester didn't know yet": {Seed: 50, Setup: sim.Setup{Replicas: 5}, Bursts: []sim.Burst{{
			{Kind: "change limit", Nodes: []int{5}},
			{At: 344 * ms, Kind: "leave", Nodes: []int{4}},
			{At: 363 * ms, Kind: "join", Nodes: []int{7}},
		}}},
		"a paused replica without room stayed uncertain": {Seed: 287, Setup: sim.Setup{Replicas: 3, MemoryMiB: 4, Undrained: true}, Bursts: []sim.Burst{{
			{Kind: "flood", Nodes: []int{3}},
			{At: 1646 * ms, Kind: "flood", Nodes: []int{1}},
			{At: 2145 * ms, Kind: "leave", Nodes: []int{2}},
			{At: 4039 * ms, Kind: "pause", Nodes: []int{3}, For: 2586 * ms},
		}}},
		"a replica that was closed just after Start exited with partitions": sim.Story(sim.Setup{Replicas: 3},
			sim.Event{At: 35 * ms, Kind: "short visit", Nodes: []int{4}, For: 10 * ms}),
		"a late refund turned a refusal of TakeAll into an error": sim.Story(sim.Setup{Replicas: 3, Distance: 50 * ms},
			sim.Event{At: 2000 * ms, Kind: "all silent", For: 1000 * ms}),
		"a new owner didn't know the running requests of workers": sim.Story(sim.Setup{Replicas: 3, Workers: 2},
			sim.Event{At: 5000 * ms, Kind: "kill", Nodes: []int{1}}),
		"between regions, a request missed the next owner of its key": sim.Story(sim.Setup{Replicas: 5, Workers: 2, Distance: 50 * ms},
			sim.Event{Kind: "join", Nodes: []int{8}},
			sim.Event{At: 100 * ms, Kind: "leave", Nodes: []int{1}}),
		"a new replica deleted the snapshot of a live owner": {Seed: 26360010, Setup: sim.Setup{Replicas: 3, Zones: 2, Disks: "shared", Distance: 47 * ms, Light: true}, Bursts: []sim.Burst{{
			{Kind: "join", Nodes: []int{5}},
			{At: 24746 * ms, Kind: "kill all"},
		}}},
		"a takeover ignored newcomers that the crashed replica had given buckets": sim.Story(sim.Setup{Replicas: 4},
			sim.Event{Kind: "kill and restart", Nodes: []int{3}, For: 1200 * ms},
			sim.Event{At: 4000 * ms, Kind: "join", Nodes: []int{5, 6}},
			sim.Event{At: 4500 * ms, Kind: "kill and restart", Nodes: []int{3}, For: 600 * ms}),
		"calls of a storage that hung piled up": sim.Story(sim.Setup{Replicas: 2, Disks: "shared", Light: true},
			sim.Event{Kind: "hanging storage", For: 60_000 * ms}),
		"after a split, requesters turned from a displaced owner to a second one": {Seed: 57435, Setup: sim.Setup{Replicas: 6, MemoryMiB: 4, Light: true}, Bursts: []sim.Burst{{
			{Kind: "leave", Nodes: []int{4}},
			{At: 89 * ms, Kind: "kill", Nodes: []int{2}},
			{At: 521 * ms, Kind: "join", Nodes: []int{7, 8}},
			{At: 20147 * ms, Kind: "split", Nodes: []int{5}, For: 42220 * ms},
		}}},
	})
}

// These bugs showed in schedules that may cost a key all its copies.
func TestRegressionsWithLostCopies(t *testing.T) {
	sim.Long(t)
	forEach(t, map[string]sim.Schedule{
		"a partition moved on before the workers were counted": {Seed: 63289, Setup: sim.Setup{Replicas: 3, Workers: 2, Hurried: true, Undrained: true}, Bursts: []sim.Burst{{
			{Kind: "small replica", Nodes: []int{6}, For: 1843 * ms},
			{At: 324 * ms, Kind: "kill", Nodes: []int{1}},
		}}},
		"requests under a concurrency limit kept Close from returning": sim.Story(sim.Setup{Replicas: 2, Undrained: true},
			sim.Event{Kind: "kill", Nodes: []int{1}},
			sim.Event{At: 300 * ms, Kind: "restart", Nodes: []int{2}}),
		"no log named the loss of owner and standby": sim.Story(sim.Setup{Replicas: 4, Idle: true},
			sim.Event{Kind: "power loss", Nodes: []int{1, 2}}),
		"between regions, a request during a takeover was charged twice": {Seed: 268, Setup: sim.Setup{Replicas: 5, MemoryMiB: 4, Distance: 47 * ms, Light: true}, Bursts: []sim.Burst{{
			{Kind: "leave", Nodes: []int{1}},
			{At: 151 * ms, Kind: "power loss", Nodes: []int{2, 3}},
			{At: 338 * ms, Kind: "join", Nodes: []int{6, 7}},
		}}},
		"a successor reaches no standby, and a newcomer passes requests on": {Seed: 180337, Setup: sim.Setup{Replicas: 5, Zones: 3, Distance: 33 * ms}, Bursts: []sim.Burst{{
			{Kind: "kill and restart", Nodes: []int{3}, For: 6735 * ms},
			{At: 147 * ms, Kind: "kill and restart", Nodes: []int{1}, For: 2301 * ms},
			{At: 1625 * ms, Kind: "change limit", Nodes: []int{3}},
			{At: 1733 * ms, Kind: "forgotten streams", Nodes: []int{4}},
			{At: 2346 * ms, Kind: "silent streams", Nodes: []int{1, 4}, For: 601 * ms},
		}}},
		"a newcomer leaves during a crash loop": {Seed: 161121, Setup: sim.Setup{Replicas: 5}, Bursts: []sim.Burst{{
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
	}, checkPromises)
}

// These bugs made a takeover take much longer than usual.
func TestRegressionsOfTakeovers(t *testing.T) {
	sim.Long(t)
	forEach(t, map[string]sim.Schedule{
		"workers that had vanished delayed a takeover": sim.Story(sim.Setup{Replicas: 3},
			sim.Event{Kind: "workers", Nodes: []int{4, 5, 6, 7, 8, 9, 10, 11, 12, 13}, For: 1000 * ms},
			sim.Event{At: 2000 * ms, Kind: "kill", Nodes: []int{2}}),
		"a newcomer waited for a seed that had lost power": sim.Story(sim.Setup{Replicas: 4, Distance: 17 * ms},
			sim.Event{Kind: "join", Nodes: []int{6}},
			sim.Event{At: 35 * ms, Kind: "power loss", Nodes: []int{1, 4}}),
		"replaced incarnations kept a newcomer from calling the roll": sim.Story(sim.Setup{Replicas: 3},
			sim.Event{Kind: "crash loop", Nodes: []int{1}, For: 20_000 * ms},
			sim.Event{At: 25_000 * ms, Kind: "power loss", Nodes: []int{2}}),
		"crash loops delayed a later takeover in a larger cluster": sim.Story(sim.Setup{Replicas: 6, Light: true},
			sim.Event{Kind: "crash loop", Nodes: []int{1}, For: 20_000 * ms},
			sim.Event{Kind: "crash loop", Nodes: []int{3}, For: 20_000 * ms},
			sim.Event{At: 25_000 * ms, Kind: "power loss", Nodes: []int{2, 4}}),
		"replicas that differed about a probation delayed a takeover": sim.Story(sim.Setup{Replicas: 4},
			sim.Event{Kind: "crash loop", Nodes: []int{1}, For: 2000 * ms},
			sim.Event{At: 7000 * ms, Kind: "kill", Nodes: []int{2}},
			sim.Event{At: 7600 * ms, Kind: "join", Nodes: []int{5}}),
		"a worker heard of crashes late, after others had vanished": sim.Story(sim.Setup{Replicas: 6, Workers: 1},
			sim.Event{Kind: "workers", Nodes: []int{8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19}, For: 700 * ms},
			sim.Event{At: 1200 * ms, Kind: "power loss", Nodes: []int{3, 5}}),
	}, checkQuickTakeover)
}

func checkQuickTakeover(t *testing.T, s sim.Schedule) {
	if cost := sim.Check(t, s); cost.Recovery > 4*time.Second {
		t.Errorf("the takeover took %v", cost.Recovery)
	}
}

// Node 1 has tried its disk again before it crashes, so the others have its buckets.
func TestCrashAfterFailedRestore(t *testing.T) {
	sim.Long(t)
	t.Parallel()
	checkKeepsKeys(t, sim.Story(sim.Setup{Replicas: 4, Disks: "own", Light: true},
		sim.Event{Kind: "failing storage", For: 1800 * ms},
		sim.Event{At: 500 * ms, Kind: "kill all"},
		sim.Event{At: 7000 * ms, Kind: "kill", Nodes: []int{1}}))
}

// Node 2 substitutes for a silent standby. It is given up before the owner can tell it to drop its
// copies.
func TestSubstituteMissesItsDrop(t *testing.T) {
	sim.Long(t)
	t.Parallel()
	checkKeepsKeys(t, sim.Schedule{Seed: 191708, Setup: sim.Setup{Replicas: 3, Workers: 2}, Bursts: []sim.Burst{{
		{Kind: "kill and restart", Nodes: []int{3}, For: 4552 * ms},
		{At: 5143 * ms, Kind: "forgotten streams", Nodes: []int{1}},
		{At: 5469 * ms, Kind: "lost packets", For: 1718 * ms},
		{At: 10_237 * ms, Kind: "split", Nodes: []int{2}, For: 4576 * ms},
	}}})
}

// One small replica names the other as the owner, which then refuses a copy while its transfer is
// waiting.
func TestSuccessorHasNoRoom(t *testing.T) {
	sim.Long(t)
	t.Parallel()
	sim.Check(t, sim.Schedule{Seed: 191830, Setup: sim.Setup{Replicas: 4, Workers: 2, Zones: 3, Light: true}, Bursts: []sim.Burst{{
		{Kind: "small replica", Nodes: []int{7}, For: 2140 * ms},
		{At: 196 * ms, Kind: "kill and restart", Nodes: []int{2}, For: 6000 * ms},
		{At: 319 * ms, Kind: "small replica", Nodes: []int{8}, For: 1457 * ms},
	}}})
}

// Node 4 hasn't seen its own crash loop, so it gives the visitor a shorter probation than it may
// get elsewhere.
func TestVisitAfterCrashLoop(t *testing.T) {
	sim.Long(t)
	stories := map[string]sim.Schedule{}
	for _, after := range []time.Duration{100 * ms, 300 * ms} {
		stories[after.String()] = sim.Story(sim.Setup{Replicas: 6, Disks: "shared", Light: true},
			sim.Event{Kind: "crash loop", Nodes: []int{4}, For: 2000 * ms},
			sim.Event{At: 6000 * ms, Kind: "kill", Nodes: []int{1}},
			sim.Event{At: 6000*ms + after, Kind: "short visit", Nodes: []int{7}, For: 1 * ms})
	}
	forEach(t, stories, checkQuickTakeover)
}

// The visitor has missed the first crash, so it gives node 7 no probation. The others see the loop
// only later.
func TestVisitAndJoinAsCrashLoopBegins(t *testing.T) {
	size.Nightly(t)
	stories := map[string]sim.Schedule{}
	for _, after := range []time.Duration{390 * ms, 410 * ms, 430 * ms, 450 * ms, 470 * ms, 490 * ms} {
		stories[after.String()] = sim.Story(sim.Setup{Replicas: 4, Light: true, Undrained: true},
			sim.Event{At: 4000 * ms, Kind: "crash loop", Nodes: []int{3}, For: 2500 * ms},
			sim.Event{At: 4268 * ms, Kind: "short visit", Nodes: []int{6}, For: 878 * ms},
			sim.Event{At: 4000*ms + after, Kind: "join", Nodes: []int{7}})
	}
	forEach(t, stories, checkQuickTakeover)
}

// Gossip is so busy with vanished workers that it still takes the incarnations of a crash loop for
// alive when the last one ends.
func TestEndAfterCrashLoop(t *testing.T) {
	size.Nightly(t)
	t.Parallel()
	var workers []int
	for n := range 23 {
		workers = append(workers, 4+n)
	}
	checkQuickTakeover(t, sim.Story(sim.Setup{Replicas: 3, Light: true},
		sim.Event{Kind: "workers", Nodes: workers, For: 900 * ms},
		sim.Event{At: 126 * ms, Kind: "crash loop", Nodes: []int{1}, For: 3930 * ms},
		sim.Event{At: 8400 * ms, Kind: "kill", Nodes: []int{1}}))
}

// Connections to a distant newcomer take a while. Neither requests nor copies may depend on them
// meanwhile.
func TestJoinInAnotherRegion(t *testing.T) {
	size.Nightly(t)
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

// After the split, node 1 meets the others one by one, and must not make the first of them a second
// owner.
func TestSplitEndsMemberByMember(t *testing.T) {
	size.Nightly(t)
	t.Parallel()
	checkKeepsKeys(t, sim.Schedule{Seed: 270825, Setup: sim.Setup{Replicas: 3, Light: true}, Bursts: []sim.Burst{{
		{Kind: "workers", Nodes: []int{4, 5}, For: 2852 * ms},
		{At: 1485 * ms, Kind: "split", Nodes: []int{1}, For: 47_442 * ms},
		{At: 1693 * ms, Kind: "split", Nodes: []int{1}, For: 5199 * ms},
	}}})
}

// Without a replica that stays up, workers find no owner, however long that lasts. Afterwards they
// must find one.
func TestOnlyWorkersRemain(t *testing.T) {
	size.Nightly(t)
	setup := sim.Setup{Replicas: 2, Workers: 1, Light: true}
	forEach(t, map[string]sim.Schedule{
		"beside a crash loop": sim.Story(setup,
			sim.Event{Kind: "crash loop", Nodes: []int{1}, For: 40_000 * ms},
			sim.Event{At: 4000 * ms, Kind: "kill and restart", Nodes: []int{2}, For: 40_000 * ms}),
		"alone": sim.Story(setup,
			sim.Event{Kind: "kill and restart", Nodes: []int{1}, For: 25_000 * ms},
			sim.Event{At: 4000 * ms, Kind: "kill and restart", Nodes: []int{2}, For: 25_000 * ms}),
	}, checkPromises)
}

// As long as another zone has a replica, the crash of a zone loses no key.
func TestZoneCrashesWhileAnotherShrinks(t *testing.T) {
	sim.Long(t)
	t.Parallel()
	checkKeepsKeys(t, sim.Story(sim.Setup{Replicas: 5, Zones: 2, Light: true},
		sim.Event{Kind: "leave", Nodes: []int{4}},
		sim.Event{At: 2500 * ms, Kind: "kill", Nodes: []int{3, 5}}))
}
