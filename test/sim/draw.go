package sim

import (
	"math/rand/v2"
	"slices"
	"time"
)

const (
	// A schedule keeps at least fewestReplicas running, apart from restarts, and adds at most
	// mostJoins.
	fewestReplicas, mostJoins = 2, 3
	// maxGap is the longest time from one event of a burst to the next, apart from long schedules.
	maxGap = 5 * time.Second
	// longFactor is how much longer faults and gaps can be in a long schedule, which has a light
	// load.
	longFactor = 45
)

// Draw returns the random schedule of a seed: one or two bursts of up to six events.
func Draw(seed uint64) Schedule {
	d := &drawing{Rand: rand.New(rand.NewPCG(seed, 38))}
	d.setup = d.drawSetup()
	d.running = d.unused(d.setup.Replicas)
	d.workers = d.unused(d.setup.Workers)
	d.kinds = d.drawKinds()
	s := Schedule{Seed: seed, Setup: d.setup, Bursts: []Burst{d.burst()}}
	if !d.setup.Light && d.oneIn(4) {
		s.Bursts = append(s.Bursts, d.burst())
	}
	return s
}

// drawing is a schedule in the making.
type drawing struct {
	*rand.Rand
	setup   Setup
	kinds   []kind // that the schedule can have
	drawn   Burst  // all events so far
	running []int  // the numbers of the replicas after the events so far, without the workers
	workers []int  // those of Setup.Workers
	last    int    // the highest number so far
}

func (d *drawing) drawSetup() Setup {
	s := Setup{Replicas: 3 + d.IntN(4), Hurried: d.oneIn(2), Undrained: d.oneIn(4), Light: d.oneIn(5)}
	if !s.Light && d.oneIn(40) {
		s.Replicas = 10 + d.IntN(21)
	}
	if d.oneIn(3) {
		s.Workers = 1 + d.IntN(2)
	}
	if s.Replicas < 10 && d.oneIn(6) { // a flood takes longer with each replica
		s.MemoryMiB = 4
	}
	if d.oneIn(3) {
		s.Disks = []string{"shared", "own"}[d.IntN(2)]
	}
	if d.oneIn(3) {
		s.Zones = 2 + d.IntN(2)
	}
	if d.oneIn(6) {
		s.Distance = d.between(time.Millisecond, 75*time.Millisecond)
	}
	s.Idle = !s.Hurried && d.oneIn(4)
	return s
}

// drawKinds leaves out many kinds in most schedules, so that the remaining ones meet each other
// more often (Groce and others, Swarm Testing, 2012). While the network works, the promises about
// crashes are the strictest.
func (d *drawing) drawKinds() []kind {
	switch d.IntN(3) {
	case 0:
		return kinds
	case 1:
		return memberKinds
	}
	// Restarts stay, because they are always possible.
	return slices.DeleteFunc(slices.Clone(kinds), func(k kind) bool { return k.name != killAndRestartKind && !d.oneIn(4) })
}

// burst favors the lower tiers, which have the strictest checks and would be rare by chance.
func (d *drawing) burst() Burst {
	if len(d.workers) > 0 && d.oneIn(4) {
		return d.events([][]kind{bothSidesKinds})
	}
	size := 2 + d.IntN(4)
	switch d.IntN(4) {
	case 0:
		return d.events([][]kind{kinds})
	case 1: // a deploy, perhaps with a crash
		choices := slices.Repeat([][]kind{normalKinds}, size)
		choices[d.IntN(size)] = memberKinds
		return d.events(choices)
	}
	return d.events(slices.Repeat([][]kind{d.kinds}, size))
}

// events draws one event from each list of kinds.
func (d *drawing) events(choices [][]kind) (b Burst) {
	var at time.Duration
	for len(b) < len(choices) {
		k := d.kind(choices[len(b)])
		e, possible := k.draw(d)
		if !possible {
			continue
		}
		e.At, e.Kind = at, k.name
		b, d.drawn = append(b, e), append(d.drawn, e)
		at += d.gap()
		if d.oneIn(4) { // the cluster is also busy after the end of an event
			at += e.For
		}
	}
	return b
}

// gap prefers short times, in which the cluster is still busy with the last event.
func (d *drawing) gap() time.Duration {
	if d.oneIn(2) {
		return d.between(0, maxGap/8)
	}
	return d.between(0, d.lengthen(maxGap))
}

// lengthen makes every other time of a long schedule longer.
func (d *drawing) lengthen(t time.Duration) time.Duration {
	if d.setup.Light && d.oneIn(2) {
		return t * time.Duration(longFactor-d.IntN(longFactor*3/4))
	}
	return t
}

// kind returns a random kind of event, by the weights.
func (d *drawing) kind(among []kind) kind {
	total := 0
	for _, k := range among {
		total += k.weight
	}
	i := 0
	for left := d.IntN(total); left >= among[i].weight; i++ {
		left -= among[i].weight
	}
	return among[i]
}

func (d *drawing) oneIn(n int) bool { return d.IntN(n) == 0 }

// between returns a random time in whole milliseconds, so that a printed schedule is exact.
func (d *drawing) between(from, to time.Duration) time.Duration {
	return (from + time.Duration(d.Int64N(int64(to-from)))).Truncate(time.Millisecond)
}

// some returns n of the running replicas.
func (d *drawing) some(n int) (numbers []int) {
	for _, i := range d.Perm(len(d.running))[:n] {
		numbers = append(numbers, d.running[i])
	}
	slices.Sort(numbers)
	return numbers
}

// group returns replicas that fail together: a zone, or else up to half of the replicas.
func (d *drawing) group() []int {
	if d.setup.Zones == 0 {
		return d.some(1 + d.IntN(len(d.running)/2))
	}
	zone := d.setup.zone(d.some(1)[0])
	return slices.DeleteFunc(slices.Clone(d.running), func(n int) bool { return d.setup.zone(n) != zone })
}

// side returns replicas that are cut off together: a group, or the workers.
func (d *drawing) side() []int {
	if len(d.workers) > 0 && d.oneIn(2) {
		return d.workers
	}
	return d.group()
}

// unused returns n numbers that no replica has had.
func (d *drawing) unused(n int) (numbers []int) {
	for range n {
		d.last++
		numbers = append(numbers, d.last)
	}
	return numbers
}

// add returns an event that starts n replicas.
func (d *drawing) add(n int) (_ Event, possible bool) {
	if len(d.running)+n > d.setup.Replicas+mostJoins {
		return Event{}, false
	}
	numbers := d.unused(n)
	d.running = append(d.running, numbers...)
	return Event{Nodes: numbers}, true
}

// remove returns an event that ends replicas for good. Two replicas and two zones must stay.
func (d *drawing) remove(numbers []int) (_ Event, possible bool) {
	rest := slices.DeleteFunc(slices.Clone(d.running), func(n int) bool { return slices.Contains(numbers, n) })
	if len(rest) < fewestReplicas {
		return Event{}, false
	}
	isElsewhere := func(n int) bool { return d.setup.zone(n) != d.setup.zone(rest[0]) }
	if d.setup.Zones > 0 && !slices.ContainsFunc(rest, isElsewhere) {
		return Event{}, false
	}
	d.running = rest
	return Event{Nodes: numbers}, true
}

// timed returns an event that hits replicas for a random time.
func (d *drawing) timed(numbers []int, longest time.Duration) (_ Event, possible bool) {
	longest = d.lengthen(longest)
	return Event{Nodes: numbers, For: d.between(longest/20, longest)}, true
}
