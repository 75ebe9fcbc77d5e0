package sim

import (
	"sync"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

// These events stop or slow processes, and set their clocks.

func pause(r *round, e Event) {
	var waited sync.WaitGroup
	defer waited.Wait()
	defer r.repair(r.record(e, promise.SilentOwner))
	concurrently(r.find(e.Nodes...), func(p *process) {
		r.pause(p, e.For)
		// Requests that have waited in its sockets reach it before any report does.
		for _, k := range filter(r.keys, func(k *key) bool { return k.workload.needs == paused }) {
			waited.Go(func() { takeOne(&client{round: r, key: k, requester: p}) })
		}
	})
}

func drawDelay(longest time.Duration) func(*drawing) (Event, bool) {
	return func(d *drawing) (Event, bool) {
		e, _ := d.timed(d.some(1), 4*time.Second)
		e.By = d.between(longest/8, longest)
		return e, true
	}
}

// drawSteadyDelay draws a delay that lasts until the other holders have given the slow ones up. The
// workers still reach both.
func drawSteadyDelay(d *drawing) (Event, bool) {
	e := Event{Nodes: d.group(), For: d.between(10*time.Second, 30*time.Second), By: d.between(time.Second, 2*time.Second)}
	return e, len(d.workers) > 0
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
	r.change(func() { r.wasLongSlow = r.wasLongSlow || e.For >= time.Minute })
	slowDown(slow, e)
}

// slowDown delays all that some processes send, for the time of an event.
func slowDown(slow []*process, e Event) {
	concurrently(slow, func(p *process) {
		p.Host.SetDelay(e.By)
		time.Sleep(e.For)
		p.Host.SetDelay(0)
		time.Sleep(e.By) // the last messages are in flight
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

// setMidnight sets all clocks so that a day ends with the burst's event "midnight". The burst
// begins after leadPeriod.
func (r *round) setMidnight(burst Burst) {
	for _, e := range burst {
		if e.Kind == midnight {
			left := leadPeriod + e.At + e.For
			wall := r.living()[0].Clock.Wall().Add(left)
			r.stepAllClocks(wall.Round(24 * time.Hour).Sub(wall))
			r.midnight = r.now() + left
		}
	}
}
