package main

import (
	"context"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"runtime/pprof"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/loadtest"
	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

// Replica has the methods that the parent process calls.
type Replica struct {
	replica.Server
	memory memoryWatch

	stop func() // ends the load, and waits for the last answers
	mu   sync.Mutex
	now  *Phase
}

// Loading describes a load of Rate requests per second. One in eight is for an empty bucket.
type Loading struct {
	Rate        int
	Half, Empty replica.Keys
}

// Phase has the results of one phase. A request belongs to the phase of its answer.
type Phase struct {
	Latency  *loadtest.Latency
	Degraded int64 // decisions without the owner
	Admitted int64 // requests of empty buckets that an owner admitted
	Loose    int64 // the same in degraded decisions
	Failed   int64
	Peak     []Memory // of each process
}

func newPhase() *Phase { return &Phase{Latency: new(loadtest.Latency)} }

func (p *Phase) add(other Phase) {
	p.Latency.Merge(other.Latency)
	p.Degraded += other.Degraded
	p.Admitted += other.Admitted
	p.Loose += other.Loose
	p.Failed += other.Failed
	p.Peak = append(p.Peak, other.Peak...)
}

// StartLoad starts the load.
func (r *Replica) StartLoad(l Loading, _ *child.None) error {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	r.stop = func() {
		cancel()
		wg.Wait()
	}
	half, empty := l.Half.Rule(), l.Empty.Rule()
	wg.Go(func() {
		loadtest.Run(ctx, loadtest.Plan{Rate: l.Rate, Duration: loadtest.MaxDuration}, func(i int64, due time.Time) {
			rule, keys := half, l.Half
			if i%8 == 0 {
				rule, keys = empty, l.Empty
			}
			d, err := r.Node.Take(context.Background(), rule, keys.Key(rand.N(keys.Count)), 1)
			r.count(time.Since(due), d, err, rule == empty)
		})
	})
	return nil
}

func (r *Replica) count(latency time.Duration, d bucket.Decision, err error, empty bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.now.Latency.Add(latency)
	over := empty && d.Allowed
	switch {
	case err != nil:
		r.now.Failed++
	case d.Degraded:
		r.now.Degraded++
		if over {
			r.now.Loose++
		}
	case over:
		r.now.Admitted++
	}
}

// StopLoad ends the load.
func (r *Replica) StopLoad(child.None, *child.None) error {
	r.stop()
	return nil
}

// NextPhase returns the results of the current phase, and begins another.
func (r *Replica) NextPhase(_ child.None, ended *Phase) error {
	peak := r.memory.reset()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.now == nil {
		r.now = newPhase()
		go r.memory.watch()
	}
	*ended, r.now = *r.now, newPhase()
	ended.Peak = []Memory{peak}
	return nil
}

// Collect runs the garbage collector, and returns the memory that remains.
func (r *Replica) Collect(_ child.None, m *Memory) error {
	debug.FreeOSMemory()
	*m = readMemory()
	return nil
}

// Profile starts a CPU profile. With an empty file name, Profile ends the profile.
func (r *Replica) Profile(file string, _ *child.None) error {
	if file == "" {
		pprof.StopCPUProfile()
		return nil
	}
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	return pprof.StartCPUProfile(f)
}
