package sim

import (
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/promise"
	"github.com/shoal-dev/shoal/test/simnet"
)

// These events start and end replicas.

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

// crashInALoop kills a replica, and then each of its successors before it is ready.
func crashInALoop(r *round, e Event) {
	const lifetime, restartDelay = 100 * time.Millisecond, time.Second
	stopAndRestart(r, e, func(r *round, e Event) {
		defer r.repair(r.record(e, promise.Crash))
		r.killAll(r.find(e.Nodes...))
		for began := r.now(); r.now()-began < e.For; {
			time.Sleep(restartDelay)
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
	f := r.record(e, promise.CopiesLost)
	staying := r.where(func(p *process) bool { return p.state == running && p.role == server })
	stop(r.where(func(p *process) bool { return p.state != ended && p.role != worker }))
	r.start(server, numbersOf(staying)...)
	r.repair(f)
	r.checkStartsAsOne()
}
