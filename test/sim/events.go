package sim

import (
	"slices"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/test/simnet"
)

// kind is a kind of event.
type kind struct {
	name   string
	weight int // how often Draw chooses the kind
	// draw chooses the replicas and the times.
	draw func(d *drawing) (e Event, possible bool)
	// happen calls round.record, and round.repair if the fault lasts. It returns at the end of the
	// event.
	happen func(r *round, e Event)
}

// Kinds of events that the checker or the load must know by name.
const (
	killAndRestartKind = "kill and restart"
	shortVisit         = "short visit"
	workers            = "workers"
	closeAll           = "close all"
	paused             = "pause"
	clockStep          = "clock step"
	clocksCorrected    = "clocks corrected"
	midnight           = "midnight"
	cutLink            = "cut link"
	oneWayLink         = "one-way link"
	resetLink          = "reset streams"
	split              = "split"
	holdersSplit       = "holders split"
	flapping           = "flapping"
	smallReplica       = "small replica"
	slowDisks          = "slow storage"
	failingDisks       = "failing storage"
	hangingDisks       = "hanging storage"
	changeLimit        = "change limit"
)

var kinds = slices.Concat(memberKinds, bothSidesKinds, otherKinds)

// normalKinds are no faults.
var normalKinds = []kind{
	{"join", 8, func(d *drawing) (Event, bool) { return d.add(1 + d.IntN(2)) }, join},
	{"leave", 8, func(d *drawing) (Event, bool) { return d.remove(d.some(1)) }, leave},
	{"restart", 5, drawRestart, restart},
	{shortVisit, 4, drawShortVisit, visit(server)},
	{workers, 6, drawWorkers, visitAsWorkers},
}

// memberKinds start and end replicas.
var memberKinds = slices.Concat(normalKinds, []kind{
	{"kill", 8, func(d *drawing) (Event, bool) { return d.remove(d.some(1)) }, kill},
	{killAndRestartKind, 6, func(d *drawing) (Event, bool) { return d.timed(d.some(1), 8*time.Second) }, killAndRestart},
	{"crash loop", 3, func(d *drawing) (Event, bool) { return d.timed(d.some(1), 10*time.Second) }, crashInALoop},
	{"power loss", 6, func(d *drawing) (Event, bool) { return d.remove(d.group()) }, powerLoss},
	{"wrong seed", 2, drawOutsider, visitAsOutsider(withWrongSeed)},
	{"wrong secret", 2, drawOutsider, visitAsOutsider(withWrongSecret)},
	{closeAll, 2, always, closeAndRestartAll},
	{"kill all", 2, always, killAndRestartAll},
})

// bothSidesKinds part the holders, while the workers reach all of them. So one request can reach two
// owners.
var bothSidesKinds = []kind{
	{"steady delay", 4, drawSteadyDelay, delay},
	{holdersSplit, 4, drawHoldersSplit, splitHolders},
}

var otherKinds = []kind{
	{paused, 6, func(d *drawing) (Event, bool) { return d.timed(d.some(1), 4*time.Second) }, pause},
	{"slow host", 4, drawDelay(RequestTimeout * 8 / 5), delay},
	{"starved host", 2, drawDelay(2 * time.Second), delay},
	{"all slow", 4, drawDelayOfAll, delay},
	{clockStep, 3, drawStep, stepClock},
	{clocksCorrected, 2, drawCorrection, correctClocks},
	{midnight, 4, drawMidnight, awaitMidnight},

	{cutLink, 4, drawLink, breakLink((*simnet.Net).Cut)},
	{oneWayLink, 3, drawLink, breakLink((*simnet.Net).CutOneWay)},
	{resetLink, 3, func(d *drawing) (Event, bool) { return Event{Nodes: d.some(2)}, true }, resetStreams},
	{"forgotten streams", 3, func(d *drawing) (Event, bool) { return Event{Nodes: d.some(1)}, true }, forgetStreams},
	{"silent streams", 3, func(d *drawing) (Event, bool) { return d.timed(d.side(), 3*time.Second) }, silenceStreams},
	{"all silent", 1, func(d *drawing) (Event, bool) { return d.timed(nil, 3*time.Second) }, silenceAll},
	{"lost packets", 2, func(d *drawing) (Event, bool) { return d.timed(nil, 4*time.Second) }, losePackets},
	{split, 6, func(d *drawing) (Event, bool) { return d.timed(d.side(), 6*time.Second) }, splitOff},
	{flapping, 2, drawFlapping, flap},

	{"flood", 12, drawFlood, flood},
	{smallReplica, 2, drawSmallReplica, visit(smallServer)},
	{slowDisks, 4, drawStorage, slowStorage},
	{failingDisks, 4, drawStorage, failStorage},
	{hangingDisks, 4, drawStorage, hangStorage},
	{"undeletable snapshot", 3, drawDiskEvent, protectSnapshot},
	{"forged snapshots", 3, drawDiskEvent, forgeSnapshots},
	{changeLimit, 3, func(d *drawing) (Event, bool) { return Event{Nodes: d.some(1)}, true }, lowerLimits},
}

func always(*drawing) (Event, bool) { return Event{}, true }

// concurrently calls f for all processes at once.
func concurrently(processes []*process, f func(*process)) {
	var done sync.WaitGroup
	for _, p := range processes {
		done.Go(func() { f(p) })
	}
	done.Wait()
}
