package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/operator"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

// These events fill the memory with keys, and change the limits of keys.

func drawFlood(d *drawing) (Event, bool) { return Event{Nodes: d.some(1)}, d.setup.MemoryMiB > 0 }

// flood sends new keys to their owner, more than fit into its memory.
func flood(r *round, e Event) {
	const bucketBytes, keysAtOnce = 40, 2000
	r.record(e, promise.FullMemory)
	r.flooded.Store(true)
	rule := bucket.MustRule("flood", "10/day")
	for _, p := range r.find(e.Nodes...) {
		name, candidates := p.Name(), int(r.setup.MemoryMiB<<20)/bucketBytes*len(p.Status().Members)
		for i := 0; i < candidates && p.Ready(); i++ {
			if key := fmt.Sprint(i); p.Locate(rule, key).Assigned == name {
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
				_ = operator.Change(p.Node, k.rule, k.workload.lower(k.limits)) // the checker asks what is in force
			}
		}
	}
}
