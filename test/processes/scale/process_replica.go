package main

import (
	"context"
	"log/slog"
	"os"
	"runtime/debug"
	"runtime/pprof"
	"strconv"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/processes/child"
)

const (
	halfLimit, emptyLimit = "10/hour", "1/hour"
	halfCost              = 5 // leaves half of the tokens

	fillers = 64 // goroutines of Fill
)

func halfRule() *bucket.Rule  { return bucket.MustRule("half", halfLimit) }
func emptyRule() *bucket.Rule { return bucket.MustRule("empty", emptyLimit) }

func keyOf(i int) string { return "user " + strconv.Itoa(i) }

// Replica has the methods that the parent process calls by net/rpc.
type Replica struct {
	node   *cluster.Node
	memory *memoryWatch
	load   *load
}

// Options are the argument of Start.
type Options struct {
	Name  string
	Seeds []string
}

// Filling is the argument of Fill. Fill charges the keys From, From+Step and so on, up to Keys for
// half empty buckets and up to Empty for empty buckets.
type Filling struct{ From, Step, Keys, Empty int }

// Status is the result of the method Status.
type Status struct {
	Metrics cluster.Metrics
	Copies  []int  // the partitions whose copy this replica keeps as the standby
	Memory  Memory // the peaks since the last call of Phase or Collect
}

// serveReplica answers calls until the end of standard input. Then the process ends like a crash,
// because no replica needs the partitions any more.
func serveReplica() {
	r := &Replica{memory: newMemoryWatch()}
	if err := child.Serve(r); err != nil {
		panic(err) // a method has no signature for net/rpc
	}
	if r.load != nil {
		r.load.stop()
	}
}

// Start starts the node and returns the gossip address.
func (r *Replica) Start(o Options, address *string) (err error) {
	r.node, err = cluster.Start(context.Background(), cluster.Config{
		Name: o.Name, Bind: "127.0.0.1:0", Seeds: o.Seeds,
		Log: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	if err != nil {
		return err
	}
	*address = r.node.GossipAddress()
	r.load = newLoad(r.node)
	return nil
}

// Fill charges tokens to many keys.
func (r *Replica) Fill(f Filling, _ *child.None) error {
	var wg sync.WaitGroup
	failed := make(chan error, 2*fillers)
	for i := range fillers {
		wg.Go(func() {
			from, step := f.From+i*f.Step, fillers*f.Step
			if err := r.charge(halfRule(), halfCost, from, step, f.Keys); err != nil {
				failed <- err
			} else if err := r.charge(emptyRule(), 1, from, step, f.Empty); err != nil {
				failed <- err
			}
		})
	}
	wg.Wait()
	select {
	case err := <-failed:
		return err
	default:
		return nil
	}
}

func (r *Replica) charge(rule *bucket.Rule, cost int64, from, step, keys int) error {
	for i := from; i < keys; {
		d, err := r.node.Take(context.Background(), rule, keyOf(i), cost)
		switch {
		case err != nil:
			return err
		case d.Degraded: // the owner may not have charged the tokens yet
			time.Sleep(10 * time.Millisecond)
			continue
		}
		i += step
	}
	return nil
}

// Load starts or changes the load.
func (r *Replica) Load(l Loading, _ *child.None) error {
	r.load.start(l)
	return nil
}

// Phase begins the next phase of the load.
func (r *Replica) Phase(_ child.None, _ *child.None) error {
	r.load.nextPhase()
	r.memory.reset()
	return nil
}

// Phases ends the load and returns the results of all phases.
func (r *Replica) Phases(_ child.None, phases *[]Phase) error {
	*phases = r.load.stop()
	return nil
}

// Collect runs the garbage collector and returns memory to the operating system.
func (r *Replica) Collect(_ child.None, _ *child.None) error {
	debug.FreeOSMemory()
	r.memory.reset()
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

// Status returns the present status.
func (r *Replica) Status(_ child.None, s *Status) error {
	s.Memory = r.memory.peaks()
	if r.node == nil {
		return nil
	}
	s.Metrics, s.Copies = r.node.Metrics(), copies(r.node)
	return nil
}

// copies returns the partitions whose copy is at a node.
func copies(n *cluster.Node) (partitions []int) {
	for i, p := range n.Partitions() {
		if p.State == "copy" {
			partitions = append(partitions, i)
		}
	}
	return partitions
}
