//go:build nightly && linux

package fleet

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/processes/child"
)

func TestMain(m *testing.M) {
	child.Main(new(Replica))
	os.Exit(m.Run())
}

const keys, quota = 100, 1_000_000

var rule = bucket.MustRule("quota", fmt.Sprint(quota, "/720h fixed"))

// Replica has the methods that the test calls in a child process.
//
// This file is also built against an earlier commit, so it must compile by itself.
type Replica struct {
	node     *cluster.Node
	stopLoad context.CancelFunc
	load     sync.WaitGroup
	served   Served
}

// Config has the fields of cluster.Config that the tests set.
type Config struct {
	Name           string
	Seeds          []string
	AskOnly        bool
	RequestTimeout time.Duration
}

// Start starts the node, and returns its address once it is ready.
func (r *Replica) Start(c Config, address *string) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	r.node, err = cluster.Start(context.Background(), cluster.Config{
		Name: c.Name, Seeds: c.Seeds, AskOnly: c.AskOnly, RequestTimeout: c.RequestTimeout,
		Cluster: "fleet", Bind: "127.0.0.1:0", Insecure: true,
		Log: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError})),
	})
	if err != nil {
		return err
	}
	*address = r.node.Status().Address
	if err := r.node.WaitReady(ctx); err != nil {
		return fmt.Errorf("%w, with the status %+v", err, r.node.Status())
	}
	return nil
}

// Close lets the node leave the cluster.
func (r *Replica) Close(child.None, *child.None) error { return r.node.Close() }

// Served counts requests. The owner of the key has allowed all but the inexact ones.
type Served struct{ All, Inexact int64 }

// StartLoad takes a token of a random key, once in each interval on average.
func (r *Replica) StartLoad(interval time.Duration, _ *child.None) error {
	ctx, cancel := context.WithCancel(context.Background())
	r.stopLoad = cancel
	r.load.Go(func() {
		for {
			d, err := r.node.Take(context.Background(), rule, fmt.Sprint(rand.N(keys)), 1)
			r.served.All++
			if err != nil || !d.Allowed || d.Degraded {
				r.served.Inexact++
			}
			select {
			case <-ctx.Done():
				return
			case <-time.After(rand.N(2 * interval)):
			}
		}
	})
	return nil
}

// StopLoad waits for the last request.
func (r *Replica) StopLoad(_ child.None, served *Served) error {
	r.stopLoad()
	r.load.Wait()
	*served, r.served = r.served, Served{}
	return nil
}

// AwaitCopies waits until the standbys have all changes. CopyLag omits the changes that aren't
// collected yet, so it must stay 0 for several rounds of copies.
func (r *Replica) AwaitCopies(child.None, *child.None) error {
	for calm := 0; calm < 20; calm++ {
		time.Sleep(100 * time.Millisecond)
		if m := r.node.Metrics(); m.CopyLag > 0 || m.WithoutStandby > 0 {
			calm = 0
		}
	}
	return nil
}

// Charged returns the used tokens of all keys.
func (r *Replica) Charged(_ child.None, tokens *int64) error {
	for key := range keys {
		d, err := r.node.Peek(context.Background(), rule, fmt.Sprint(key), 0)
		if err != nil || d.Degraded {
			return fmt.Errorf("key %d: Peek() = %+v, %w; want the owner's decision", key, d, err)
		}
		*tokens += quota - d.Remaining
	}
	return nil
}

// View is what a replica knows of the cluster.
type View struct {
	Replicas    int
	Holders     []string // sorted
	Unreachable int
	Owned       int
}

// View returns the current view.
func (r *Replica) View(_ child.None, v *View) error {
	s, m := r.node.Status(), r.node.Metrics()
	*v = View{Replicas: m.Members, Unreachable: m.Unreachable, Owned: s.Ownership.Owned}
	for _, member := range slices.DeleteFunc(s.Members, func(m cluster.Member) bool { return m.AskOnly }) {
		v.Holders = append(v.Holders, member.Name)
	}
	return nil
}

// Usage is what a process has needed since its start.
type Usage struct {
	CPU         time.Duration
	MaxResident int64 // in KiB
	Goroutines  int   // now
}

// Usage returns the usage so far.
func (r *Replica) Usage(_ child.None, u *Usage) error {
	var usage syscall.Rusage
	err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	*u = Usage{time.Duration(usage.Utime.Nano() + usage.Stime.Nano()), int64(usage.Maxrss), runtime.NumGoroutine()}
	return err
}
