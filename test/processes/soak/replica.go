package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"runtime"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/cluster"
)

// options are sent to the standard input of a replica.
type options struct {
	Name   string
	Seeds  []string
	Secret []byte
	Rate   int
}

// sample is a measurement. A replica writes one line of JSON each second.
type sample struct {
	Gossip                      string // address for the Seeds of other replicas
	Ready                       bool
	Goroutines, Files           int
	Heap                        uint64 // bytes after a garbage collection
	Buckets                     int
	Decisions, Degraded, Errors int64
}

// runReplica runs a replica until the standard input ends or ctx is done.
func runReplica(ctx context.Context, in io.Reader, out io.Writer) error {
	decoder := json.NewDecoder(in)
	var o options
	if err := decoder.Decode(&o); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		_ = decoder.Decode(new(options)) // returns when the parent process has ended
		cancel()
	}()
	node, err := cluster.Start(ctx, cluster.Config{
		Name: o.Name, Bind: "127.0.0.1:0", Seeds: o.Seeds, Secret: o.Secret, DeniedKeys: 100,
		Log: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError})),
	})
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	var counts counts
	wg.Go(func() { sendLoad(ctx, node, o.Rate, &counts) })
	writeSamples(ctx, node, &counts, json.NewEncoder(out))
	wg.Wait()
	closing, closed := context.WithTimeout(context.Background(), 10*time.Second)
	defer closed()
	if err := node.Close(closing); err != nil {
		fmt.Fprintln(os.Stderr, o.Name, err)
	}
	return nil
}

type counts struct{ decisions, degraded, errors atomic.Int64 }

func writeSamples(ctx context.Context, node *cluster.Node, counts *counts, out *json.Encoder) {
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		m := node.Metrics()
		runtime.GC()
		live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		metrics.Read(live)
		_ = out.Encode(sample{
			Gossip: node.GossipAddress(), Ready: m.Ready,
			Goroutines: runtime.NumGoroutine(), Files: openFiles(), Heap: live[0].Value.Uint64(), Buckets: m.Buckets.Buckets,
			Decisions: counts.decisions.Load(), Degraded: counts.degraded.Load(), Errors: counts.errors.Load(),
		})
	}
}

// openFiles returns the number of file descriptors of this process, or 0 if that is unknown.
func openFiles() int {
	files, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return 0
	}
	return len(files) - 1 // without the descriptor of ReadDir
}
