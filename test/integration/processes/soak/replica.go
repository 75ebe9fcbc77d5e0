package main

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/metrics"
	"runtime/pprof"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/loadtest"
	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

const (
	hotKeys    = 4
	steadyKeys = 2000
	idleKeys   = 3000 // each gets a request once a minute
)

// Replica has the methods that the parent process calls.
type Replica struct {
	replica.Server
	decisions, degraded, errors atomic.Int64
	drive                       drive
}

func newReplica() *Replica {
	r := new(Replica)
	r.WrapStorage = r.drive.wrap
	return r
}

// HangStorage makes all calls of the storage wait for ResumeStorage.
func (r *Replica) HangStorage(child.None, *child.None) error {
	r.drive.hung.Lock()
	return nil
}

// ResumeStorage ends HangStorage.
func (r *Replica) ResumeStorage(child.None, *child.None) error {
	r.drive.hung.Unlock()
	return nil
}

// StartLoad sends rate requests per second, as long as the process runs.
func (r *Replica) StartLoad(rate int, _ *child.None) error {
	hot, steady := bucket.MustRule("hot", "1000/second"), bucket.MustRule("steady", "5/second; 100/minute")
	idle, random := bucket.MustRule("idle", "10/hour"), bucket.MustRule("random", "1/second; penalty 3/minute")
	go r.send(rate, func(i int64) (*bucket.Rule, string) {
		switch i % 3 {
		case 0:
			return hot, strconv.FormatInt(i%hotKeys, 10)
		case 1:
			return steady, strconv.Itoa(rand.N(steadyKeys))
		}
		return random, fmt.Sprintf("%x", rand.Uint64())
	})
	go r.send(idleKeys/60, func(i int64) (*bucket.Rule, string) { return idle, strconv.FormatInt(i%idleKeys, 10) })
	return nil
}

func (r *Replica) send(rate int, target func(i int64) (*bucket.Rule, string)) {
	for {
		loadtest.Run(context.Background(), loadtest.Plan{Rate: rate, Duration: loadtest.MaxDuration}, func(i int64, due time.Time) {
			if time.Since(due) > 20*time.Millisecond { // a slow machine sends less, rather than piling up goroutines
				return
			}
			rule, key := target(i)
			d, err := r.Node.Take(context.Background(), rule, key, 1)
			r.decisions.Add(1)
			switch {
			case err != nil:
				r.errors.Add(1)
			case d.Degraded:
				r.degraded.Add(1)
			}
		})
	}
}

// Sample is a measurement of a replica.
type Sample struct {
	Goroutines, Files           int
	Heap                        uint64 // bytes after a garbage collection
	Buckets                     int
	Decisions, Degraded, Errors int64
	Unsaved                     time.Duration // for which saves have been failing
}

// Measure returns a sample.
func (r *Replica) Measure(_ child.None, s *Sample) error {
	runtime.GC()
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	m := r.Node.Metrics()
	*s = Sample{
		Goroutines: ownGoroutines(), Files: openFiles(), Heap: live[0].Value.Uint64(), Buckets: m.Buckets.Buckets,
		Decisions: r.decisions.Load(), Degraded: r.degraded.Load(), Errors: r.errors.Load(), Unsaved: m.Snapshots.Unsaved,
	}
	return nil
}

// ownGoroutines returns the number of goroutines without those of the load, which come and go with
// the latency.
func ownGoroutines() int {
	var stacks bytes.Buffer
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 2) // a bytes.Buffer can't fail
	all, load := bytes.Count(stacks.Bytes(), []byte("\n\n"))+1, bytes.Count(stacks.Bytes(), []byte("loadtest.Run.func1("))
	return all - load
}

// openFiles returns the number of file descriptors of this process, or 0 if that is unknown.
func openFiles() int {
	files, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return 0
	}
	return len(files) - 1 // without the descriptor of ReadDir
}
