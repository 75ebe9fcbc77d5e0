package main

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

const (
	tick = time.Millisecond // between two bursts of requests
	// emptyShare: one of so many requests is for an empty bucket.
	emptyShare = 8
)

// Loading describes a load: Rate requests per second, for half empty buckets with numbers below
// Keys, and for empty buckets with numbers below Empty.
type Loading struct{ Rate, Keys, Empty int }

// Phase has the results of one phase.
type Phase struct {
	Micros   []uint32 // latencies in microseconds, since each request was due
	Degraded int      // decisions without the owner
	Admitted int      // by empty buckets
	Loose    int      // by empty buckets, in a decision without the owner
	Failed   int      // errors
}

// load is a steady load of one replica.
type load struct {
	node  *cluster.Node
	half  *bucket.Rule
	empty *bucket.Rule

	begin   sync.Once
	loading atomic.Pointer[Loading]
	done    chan struct{}
	running sync.WaitGroup
	mu      sync.Mutex
	phases  []Phase
}

func newLoad(n *cluster.Node) *load {
	return &load{node: n, half: halfRule(), empty: emptyRule(), done: make(chan struct{}), phases: make([]Phase, 1)}
}

// start starts the load, or changes a running load.
func (l *load) start(loading Loading) {
	l.loading.Store(&loading)
	l.begin.Do(func() { l.running.Go(l.run) })
}

// run sends the requests of each tick when they are due, or at once after a delay.
func (l *load) run() {
	sum := 0 // of the rates since the last request
	for due := time.Now(); ; due = due.Add(tick) {
		select {
		case <-l.done:
			return
		case <-time.After(time.Until(due)):
		}
		loading := l.loading.Load()
		sum += loading.Rate
		for ; sum >= int(time.Second/tick); sum -= int(time.Second / tick) {
			l.running.Go(func() { l.request(loading, due) })
		}
	}
}

func (l *load) request(loading *Loading, due time.Time) {
	rule, keys := l.half, loading.Keys
	if rand.N(emptyShare) == 0 {
		rule, keys = l.empty, loading.Empty
	}
	d, err := l.node.Take(context.Background(), rule, keyOf(rand.N(keys)), 1)
	latency := time.Since(due)
	l.mu.Lock()
	defer l.mu.Unlock()
	p := &l.phases[len(l.phases)-1]
	p.Micros = append(p.Micros, uint32(latency.Microseconds()))
	switch {
	case err != nil:
		p.Failed++
	case d.Degraded:
		p.Degraded++
		if rule == l.empty && d.Allowed {
			p.Loose++
		}
	case rule == l.empty && d.Allowed:
		p.Admitted++
	}
}

// nextPhase begins another phase. A request belongs to the phase of its answer.
func (l *load) nextPhase() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.phases = append(l.phases, Phase{Micros: make([]uint32, 0, cap(l.phases[len(l.phases)-1].Micros))})
}

// stop ends the load, waits for the last answers and returns all phases.
func (l *load) stop() []Phase {
	select {
	case <-l.done:
	default:
		close(l.done)
	}
	l.running.Wait()
	return l.phases
}
