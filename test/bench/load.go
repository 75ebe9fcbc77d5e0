package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/loadtest"
)

// Load describes the requests to a system.
type Load struct {
	Replicas int `json:"replicas,omitempty"` // of a service
	Rate     int `json:"rate,omitempty"`     // requests per second to each replica, evenly spread
	Together int `json:"together,omitempty"` // with a rate: requests that arrive at the same moment
	Callers  int `json:"callers,omitempty"`  // in place of a rate: callers that ask without pause
	Handler  int `json:"handler,omitempty"`  // with a rate: the work of each request; see handle
}

// of returns the part of the load for replica i.
func (l Load) of(i int) Load {
	if l.Replicas > 0 {
		l.Callers = (l.Callers + i) / l.Replicas
	}
	return l
}

func (l Load) String() string {
	if l.Replicas == 0 {
		return fmt.Sprintf("%d callers", l.Callers)
	}
	if l.Callers > 0 {
		return fmt.Sprintf("%d replicas, %d callers", l.Replicas, l.Callers)
	}
	return fmt.Sprintf("%d replicas, %d/s each", l.Replicas, l.Rate)
}

// load is the load of one process. loadtest.Run can't ask without pause, and its timers are too
// coarse; see openTicks.
type load struct {
	asker    asker
	keys     int
	phase    atomic.Int32
	callers  []*caller
	running  sync.WaitGroup
	handler  int            // see Load
	document map[string]any // for the handler

	// With a rate all requests share the first caller.
	mu      sync.Mutex
	waiting atomic.Int32 // requests
}

const (
	idling    int32 = iota // callers ask, and nothing is counted
	measuring              // callers ask, and decisions are counted
	stopped
)

// caller has the counts of one caller. Each caller has cache lines of its own.
type caller struct {
	latencies loadtest.Latency
	failed    int64
	degraded  int64 // with a handler; otherwise they have failed
	failure   error // the last one
}

func startLoad(a asker, keys int, what Load) (*load, error) {
	l := &load{asker: a, keys: keys, handler: what.Handler, document: newDocument(), callers: make([]*caller, max(what.Callers, 1))}
	for i := range l.callers {
		l.callers[i] = new(caller)
	}
	if what.Rate > 0 {
		together := max(what.Together, 1)
		ticks, err := openTicks(time.Duration(together) * time.Second / time.Duration(what.Rate))
		if err != nil {
			return nil, err
		}
		l.running.Go(func() { l.arrive(ticks, uint64(together)) })
		return l, nil
	}
	for _, c := range l.callers[:what.Callers] {
		l.running.Go(func() { l.ask(c, rand.Uint64()) })
	}
	return l, nil
}

// ask asks for random keys without pause until the load is stopped. The random numbers are those of
// Knuth's MMIX.
func (l *load) ask(c *caller, seed uint64) {
	random := seed*0x9e3779b97f4a7c15 + 1
	start := time.Now() // time.Since(start) is cheaper than time.Now
	for begun := time.Duration(0); l.phase.Load() != stopped; {
		random = random*6364136223846793005 + 1442695040888963407
		err := l.asker.ask(int(random >> 32 * uint64(l.keys) >> 32))
		now := time.Since(start)
		l.add(c, now-begun, err)
		begun = now
	}
}

// arrive starts a goroutine for each request, like a server. Each read of ticks returns the number
// of ticks since the last read.
func (l *load) arrive(ticks io.ReadCloser, perTick uint64) {
	defer ticks.Close()
	var count [8]byte
	for l.phase.Load() != stopped {
		if _, err := io.ReadFull(ticks, count[:]); err != nil {
			l.mu.Lock()
			l.add(l.callers[0], 0, err)
			l.mu.Unlock()
			return
		}
		for range perTick * binary.NativeEndian.Uint64(count[:]) {
			l.running.Go(l.request)
		}
	}
}

const (
	// maxLatency is the time that a service gives to a decision: Shoal's default.
	maxLatency = 250 * time.Millisecond
	// maxWaiting is the largest number of requests that wait in one replica.
	maxWaiting = 1000
)

var (
	errLate    = fmt.Errorf("no decision within %v", maxLatency)
	errWaiting = fmt.Errorf("%d other requests wait for a decision", maxWaiting)
)

// request asks for a random key. The latency is the duration of the call.
func (l *load) request() {
	growStack(0)
	begun, err := time.Now(), errWaiting
	if l.waiting.Add(1) <= maxWaiting {
		err = l.asker.ask(rand.IntN(l.keys))
	}
	l.waiting.Add(-1)
	took := time.Since(begun)
	isBusy := l.handler > 0 // then the long waits are what is measured
	if err == nil && took > maxLatency && !isBusy {
		err = errLate
	}
	l.mu.Lock()
	l.add(l.callers[0], took, err)
	l.mu.Unlock()
	if isBusy {
		handle(l.document, l.handler)
	}
}

// growStack gives a new goroutine a stack of 8 KiB. A server needs more to read a request, so the
// first growth is no cost of the limiter.
//
//go:noinline
func growStack(i int) byte {
	var used [5 << 10]byte
	return used[i]
}

// add counts a decision, if the decision came while the load is measured.
func (l *load) add(c *caller, took time.Duration, err error) {
	switch {
	case l.phase.Load() != measuring:
	case errors.Is(err, errDegraded) && l.handler > 0:
		c.degraded++
		c.latencies.Add(took)
	case err != nil:
		c.failed++
		c.failure = err
	default:
		c.latencies.Add(took)
	}
}

// Counts has the decisions of one or more processes.
type Counts struct {
	Latencies *loadtest.Latency
	PerSecond float64 // decisions
	Failed    int64
	Degraded  int64
	Failure   string // the last one
}

// count counts for the time d, and ends the load.
func (l *load) count(d time.Duration) (sum Counts) {
	begun := time.Now()
	l.phase.Store(measuring)
	time.Sleep(d)
	l.phase.Store(stopped)
	seconds := time.Since(begun).Seconds()
	l.running.Wait()
	for _, c := range l.callers {
		one := Counts{Latencies: &c.latencies, Failed: c.failed, Degraded: c.degraded, PerSecond: float64(c.latencies.Count()) / seconds}
		if c.failure != nil {
			one.Failure = c.failure.Error()
		}
		sum.add(&one)
	}
	return sum
}

func (c *Counts) add(other *Counts) {
	if c.Latencies == nil {
		c.Latencies = new(loadtest.Latency)
	}
	c.Latencies.Merge(other.Latencies)
	c.PerSecond += other.PerSecond
	c.Failed += other.Failed
	c.Degraded += other.Degraded
	if other.Failure != "" {
		c.Failure = other.Failure
	}
}

// microseconds returns the latency that permille of 1000 decisions did not exceed.
func (c *Counts) microseconds(permille int64) float64 {
	return float64(c.Latencies.Quantile(permille)) / float64(time.Microsecond)
}

// primers is the number of concurrent requests of prime.
const primers = 16

// Part is one of several equal parts of all keys.
type Part struct{ Number, Count int }

// prime sends one request for every key of a part, so that every key has a bucket before the first
// measurement.
func prime(a asker, part Part, keys int) {
	var wg sync.WaitGroup
	for first := range primers {
		wg.Go(func() {
			for i := first*part.Count + part.Number; i < keys; i += primers * part.Count {
				_ = a.ask(i) // the measurements count failures
			}
		})
	}
	wg.Wait()
}
