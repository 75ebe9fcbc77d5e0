package sim

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
	"github.com/shoal-dev/shoal/test/simnet"
)

// These events break links and connections.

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
		r.change(func() {
			r.sim.Net.Heal(ends[0].Host, ends[1].Host)
			r.renewCuts()
		})
	}
}

// resetStreams breaks a link for a moment, so that requests are in flight when the streams break.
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

// drawHoldersSplit needs workers. It draws a delay at which their requests are hedged.
func drawHoldersSplit(d *drawing) (Event, bool) {
	e := Event{Nodes: d.group(), For: d.between(6*time.Second, 12*time.Second), By: d.between(d.setup.timeout()/2, 2*d.setup.timeout())}
	return e, len(d.workers) > 0
}

// splitHolders cuts some holders off from the others, and delays them. The workers reach both sides.
func splitHolders(r *round, e Event) {
	defer r.repair(r.record(e, promise.SilentOwner))
	workers, side := r.where(func(p *process) bool { return p.role == worker }), r.find(e.Nodes...)
	cutUnlessWorker := func(inside, outside *simnet.Host) {
		if !slices.ContainsFunc(workers, func(p *process) bool { return p.Host == outside }) {
			r.sim.Net.Cut(inside, outside)
		}
	}
	var delayed sync.WaitGroup
	delayed.Go(func() { slowDown(side, e) })
	r.isolate(side, cutUnlessWorker, e.For)
	delayed.Wait()
}

// forgetStreams silences the open connections of a replica for good. It must notice, and connect
// again.
func forgetStreams(r *round, e Event) {
	defer r.repair(r.record(e, promise.SilentOwner))
	r.change(func() { r.hasDeadStreams = true })
	r.isolate(r.find(e.Nodes...), r.sim.Net.Forget, 0)
	concurrently(r.living(), r.useConnections) // a connection without traffic would fall silent only after the episode
}

// hangUpTimeout is the time in which a replica gives a silent connection up, if it tries to use it.
const hangUpTimeout = 8 * time.Second

// useConnections makes a replica send requests and copies to all members, for hangUpTimeout.
func (r *round) useConnections(p *process) {
	rule := bucket.MustRule("traffic", "1000/second")
	for i, began := 0, r.now(); r.now()-began < hangUpTimeout; i++ {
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
