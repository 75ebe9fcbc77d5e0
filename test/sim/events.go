package sim

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/promise"
	"github.com/shoal-dev/shoal/test/simnet"
)

// kind is a kind of event.
type kind struct {
	name   string
	weight int // how often Draw chooses the kind
	// draw chooses the replicas and the times.
	draw func(d *drawing) (e Event, possible bool)
	// happen calls round.record, and round.repair if the fault lasts. It returns at the end of the event.
	happen func(r *round, e Event)
}

// Kinds of events that the checker or the load must know by name.
const (
	killAndRestartKind = "kill and restart"
	crashLoop          = "crash loop"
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
	flapping           = "flapping"
	smallReplica       = "small replica"
	slowDisks          = "slow storage"
	failingDisks       = "failing storage"
	hangingDisks       = "hanging storage"
	changeLimit        = "change limit"
)

var kinds = slices.Concat(memberKinds, otherKinds)

// memberKinds start and end replicas.
var memberKinds = []kind{
	{"join", 8, func(d *drawing) (Event, bool) { return d.add(1 + d.IntN(2)) }, join},
	{"leave", 8, func(d *drawing) (Event, bool) { return d.remove(d.some(1)) }, leave},
	{"restart", 5, drawRestart, restart},
	{shortVisit, 4, drawShortVisit, visit(server)},
	{"kill", 8, func(d *drawing) (Event, bool) { return d.remove(d.some(1)) }, kill},
	{killAndRestartKind, 6, func(d *drawing) (Event, bool) { return d.timed(d.some(1), 8*time.Second) }, killAndRestart},
	{crashLoop, 3, func(d *drawing) (Event, bool) { return d.timed(d.some(1), 10*time.Second) }, crashInALoop},
	{"power loss", 6, func(d *drawing) (Event, bool) { return d.remove(d.group()) }, powerLoss},
	{workers, 6, drawWorkers, visitAsWorkers},
	{"wrong seed", 2, drawOutsider, visitAsOutsider(withWrongSeed)},
	{"wrong secret", 2, drawOutsider, visitAsOutsider(withWrongSecret)},
	{closeAll, 2, always, closeAndRestartAll},
	{"kill all", 2, always, killAndRestartAll},
}

var otherKinds = []kind{
	{paused, 6, func(d *drawing) (Event, bool) { return d.timed(d.some(1), 4*time.Second) }, pause},
	{"slow host", 4, drawDelay(80 * time.Millisecond), delay},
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

// Members.

func join(r *round, e Event) {
	defer r.repair(r.record(e, promise.MembersChange))
	r.start(server, e.Nodes...)
}

func leave(r *round, e Event) {
	concurrently(r.find(e.Nodes...), func(p *process) {
		f := r.record(e, promise.MembersChange)
		defer r.repair(f)
		f.leaver = p
		r.close(p)
	})
}

func drawRestart(d *drawing) (Event, bool) {
	if d.oneIn(2) {
		return Event{Nodes: d.some(1)}, true
	}
	return d.timed(d.some(1), 4*time.Second)
}

func restart(r *round, e Event) { stopAndRestart(r, e, leave) }

func killAndRestart(r *round, e Event) { stopAndRestart(r, e, kill) }

func stopAndRestart(r *round, e Event, stop func(*round, Event)) {
	e.Nodes = numbersOf(r.find(e.Nodes...))
	if len(e.Nodes) == 0 {
		return
	}
	stop(r, e)
	time.Sleep(e.For)
	join(r, e)
}

// drawShortVisit prefers the first moments after Start.
func drawShortVisit(d *drawing) (Event, bool) {
	longest := []time.Duration{50 * time.Millisecond, 2 * time.Second}[d.IntN(2)]
	return Event{Nodes: d.unused(1), For: d.between(0, longest)}, true
}

// visit adds a replica for some time.
func visit(role role) func(*round, Event) {
	return func(r *round, e Event) {
		defer r.repair(r.record(e, promise.MembersChange))
		r.start(role, e.Nodes...)
		time.Sleep(e.For)
		leave(r, e)
	}
}

func kill(r *round, e Event) { crash(r, e, (*simnet.Host).Kill) }

func powerLoss(r *round, e Event) {
	r.change(func() { r.hasDeadStreams = true })
	crash(r, e, (*simnet.Host).Crash)
}

func crash(r *round, e Event, stop func(*simnet.Host)) {
	victims := r.find(e.Nodes...)
	e.Nodes = numbersOf(victims)
	if len(victims) > 0 {
		r.record(e, promise.Crash)
	}
	for _, p := range victims {
		r.end(p, stop)
	}
}

// crashInALoop kills a replica, and then each of its successors before it is ready. Only the first crash starts
// the time of a takeover.
func crashInALoop(r *round, e Event) {
	const lifetime, restartTime = 100 * time.Millisecond, time.Second
	stopAndRestart(r, Event{Kind: e.Kind, Nodes: e.Nodes}, func(r *round, first Event) {
		kill(r, first)
		defer r.repair(r.record(e, promise.MembersChange))
		for began := r.now(); r.now()-began < e.For; {
			time.Sleep(restartTime)
			r.start(server, e.Nodes...)
			time.Sleep(lifetime)
			r.killAll(r.find(e.Nodes...))
		}
	})
}

func (r *round) killAll(processes []*process) {
	for _, p := range processes {
		r.end(p, (*simnet.Host).Kill)
	}
}

func drawWorkers(d *drawing) (Event, bool) {
	most := []int{2, 2, 10, 30}[d.IntN(4)]
	return Event{Nodes: d.unused(1 + d.IntN(most)), For: d.between(time.Second/2, 3*time.Second)}, true
}

// visitAsWorkers starts replicas with AskOnly, which later exit without Close.
func visitAsWorkers(r *round, e Event) {
	defer r.repair(r.record(e, promise.MembersChange))
	r.start(worker, e.Nodes...)
	time.Sleep(e.For)
	r.killAll(r.find(e.Nodes...))
}

func closeAndRestartAll(r *round, e Event) {
	restartAll(r, e, func(processes []*process) { concurrently(processes, r.close) })
}

func killAndRestartAll(r *round, e Event) { restartAll(r, e, r.killAll) }

// restartAll leaves the workers running.
func restartAll(r *round, e Event, stop func([]*process)) {
	defer r.repair(r.record(e, promise.CopiesLost))
	staying := r.where(func(p *process) bool { return p.state == running && p.role == server })
	stop(r.where(func(p *process) bool { return p.state != ended && p.role != worker }))
	r.start(server, numbersOf(staying)...)
}

// Processes and clocks.

func pause(r *round, e Event) {
	defer r.repair(r.record(e, promise.SilentOwner))
	concurrently(r.find(e.Nodes...), func(p *process) { r.pause(p, e.For) })
}

func drawDelay(longest time.Duration) func(*drawing) (Event, bool) {
	return func(d *drawing) (Event, bool) {
		e, _ := d.timed(d.some(1), 4*time.Second)
		e.By = d.between(longest/8, longest)
		return e, true
	}
}

// drawDelayOfAll draws delays around the timeout, as on pods with a CPU limit.
func drawDelayOfAll(d *drawing) (Event, bool) {
	e, _ := d.timed(nil, 4*time.Second)
	e.By = d.between(RequestTimeout/8, RequestTimeout)
	return e, true
}

func delay(r *round, e Event) {
	defer r.repair(r.record(e, promise.SilentOwner))
	slow := r.living()
	if e.Nodes != nil {
		slow = r.find(e.Nodes...)
	}
	concurrently(slow, func(p *process) {
		p.Host.SetDelay(e.By)
		time.Sleep(e.For)
		p.Host.SetDelay(0)
		time.Sleep(e.By) // the last messages are under way
	})
}

func drawStep(d *drawing) (Event, bool) {
	size := []time.Duration{2 * time.Second, 20 * time.Second, 6 * time.Hour}[d.IntN(3)]
	return Event{Nodes: d.some(1 + d.IntN(len(d.running))), By: d.between(-size, size)}, !d.drawn.has(midnight)
}

func stepClock(r *round, e Event) {
	r.record(e, promise.Healthy)
	r.change(func() { r.isSkewed = true })
	for _, p := range r.find(e.Nodes...) {
		p.Clock.Step(e.By)
	}
}

func drawCorrection(d *drawing) (Event, bool) {
	return Event{By: d.between(-6*time.Hour, 6*time.Hour)}, !d.drawn.has(midnight)
}

// correctClocks steps the clocks of all machines, also of those that start later.
func correctClocks(r *round, e Event) {
	r.record(e, promise.Healthy)
	r.stepAllClocks(e.By)
}

// drawMidnight needs clocks that agree, so that the end of the window has one time.
func drawMidnight(d *drawing) (Event, bool) {
	return Event{For: d.setup.pace(d.between(time.Second, 2*time.Second))}, !d.drawn.has(midnight, clockStep, clocksCorrected)
}

// awaitMidnight returns at the end of a calendar day; see setMidnight.
func awaitMidnight(_ *round, e Event) { time.Sleep(e.For) }

// setMidnight sets all clocks so that a day ends with the burst's event "midnight". The burst begins after leadTime.
func (r *round) setMidnight(burst Burst) {
	for _, e := range burst {
		if e.Kind == midnight {
			left := leadTime + e.At + e.For
			wall := r.living()[0].Clock.Wall().Add(left)
			r.stepAllClocks(wall.Round(24 * time.Hour).Sub(wall))
			r.midnight = r.now() + left
		}
	}
}

// The network.

func drawLink(d *drawing) (Event, bool) { return d.timed(d.some(2), 5*time.Second) }

func breakLink(cut func(n *simnet.Net, a, b *simnet.Host)) func(*round, Event) {
	return func(r *round, e Event) {
		ends := r.find(e.Nodes...)
		if len(ends) != 2 {
			return
		}
		defer r.repair(r.record(e, promise.Healthy))
		cut(r.sim.Net, ends[0].Host, ends[1].Host)
		time.Sleep(e.For)
		r.sim.Net.Heal(ends[0].Host, ends[1].Host)
	}
}

// resetStreams breaks a link for a moment, so that requests are under way when the streams break.
func resetStreams(r *round, e Event) {
	e.For = 5 * time.Millisecond
	breakLink(func(n *simnet.Net, a, b *simnet.Host) {
		n.CutOneWay(a, b)
		time.Sleep(e.For)
		n.Reset(a, b)
	})(r, e)
}

func silenceStreams(r *round, e Event) {
	defer r.repair(r.record(e, promise.SilentOwner))
	r.isolate(r.find(e.Nodes...), r.sim.Net.Hush, e.For)
}

func splitOff(r *round, e Event) {
	defer r.repair(r.record(e, promise.SilentOwner))
	r.isolate(r.find(e.Nodes...), r.sim.Net.Cut, e.For)
}

// forgetStreams silences the open connections of a replica for good. It must notice, and connect again.
func forgetStreams(r *round, e Event) {
	defer r.repair(r.record(e, promise.SilentOwner))
	r.change(func() { r.hasDeadStreams = true })
	r.isolate(r.find(e.Nodes...), r.sim.Net.Forget, 0)
	concurrently(r.living(), r.useConnections) // a connection without traffic would fall silent only after the episode
}

// hangUpTime is the time in which a replica gives a silent connection up, if it tries to use it.
const hangUpTime = 8 * time.Second

// useConnections makes a replica send requests and copies to all members, for hangUpTime.
func (r *round) useConnections(p *process) {
	rule := bucket.MustRule("traffic", "1000/second")
	for i, began := 0, r.now(); r.now()-began < hangUpTime; i++ {
		if slices.Contains(r.serving(), p) {
			_, _ = p.Take(r.sim.Context(), rule, fmt.Sprint(i), 1) // these keys have no promise
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func silenceAll(r *round, e Event) {
	defer r.repair(r.record(e, promise.SilentOwner))
	concurrently(r.living(), func(p *process) { r.isolate([]*process{p}, r.sim.Net.Hush, e.For) })
}

func drawFlapping(d *drawing) (Event, bool) {
	return Event{Nodes: d.some(1), For: d.between(100*time.Millisecond, 2*time.Second)}, true
}

func flap(r *round, e Event) {
	defer r.repair(r.record(e, promise.SilentOwner))
	for range 3 {
		r.isolate(r.find(e.Nodes...), r.sim.Net.Cut, e.For)
		time.Sleep(e.For / 2)
	}
}

func losePackets(r *round, e Event) {
	defer r.repair(r.record(e, promise.SilentOwner))
	r.sim.Net.SetLoss(0.2)
	time.Sleep(e.For)
	r.sim.Net.SetLoss(0)
}

// Memory and settings.

func drawFlood(d *drawing) (Event, bool) { return Event{Nodes: d.some(1)}, d.setup.MemoryMiB > 0 }

// flood sends new keys to their owner, more than fit into its memory.
func flood(r *round, e Event) {
	const bucketBytes, keysAtOnce = 40, 2000
	r.record(e, promise.FullMemory)
	r.flooded.Store(true)
	rule := bucket.MustRule("flood", "10/day")
	for _, p := range r.find(e.Nodes...) {
		name, candidates := p.Name(), int(r.setup.MemoryMiB<<20)/bucketBytes*len(p.Members())
		for i := 0; i < candidates && p.Ready(); i++ {
			if key := fmt.Sprint(i); p.Owner(rule, key) == name {
				_, _ = p.Take(r.sim.Context(), rule, key, 1) // the keys of the flood have no promise
			}
			if i%keysAtOnce == 0 {
				time.Sleep(time.Millisecond)
			}
			if i%keysAtOnce == 0 && !slices.Contains(r.serving(), p) {
				break
			}
		}
	}
}

// drawSmallReplica draws a replica whose share of the buckets doesn't fit into its memory.
func drawSmallReplica(d *drawing) (Event, bool) {
	return Event{Nodes: d.unused(1), For: d.between(time.Second, 3*time.Second)}, d.setup.MemoryMiB == 0
}

// lowerLimits gives a lower limit to each key whose workload names one.
func lowerLimits(r *round, e Event) {
	r.record(e, promise.Healthy)
	for _, p := range r.find(e.Nodes...) {
		for _, k := range r.keys {
			if k.workload.lower != nil {
				_ = p.SetRule(k.rule, k.workload.lower(k.limits), "the simulator") // the checker asks what is in force
			}
		}
	}
}
