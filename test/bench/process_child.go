package main

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"runtime/pprof"
	"time"

	"github.com/shoal-dev/shoal/test/processes/child"
)

// Child has the methods that the parent process calls by net/rpc. A child is the owner of a system
// (Serve), or asks for decisions (Connect).
type Child struct {
	asker asker
	keys  int
	load  *load
}

// Serve starts the owner of a system, and returns the address.
func (c *Child) Serve(system string, address *string) error {
	e, err := findSystem(system)
	if err != nil {
		return err
	}
	*address, err = e.system.(server).serve()
	return err
}

// Connection is the argument of Connect.
type Connection struct {
	System    string
	Addresses []string // of the owner, or of all replicas if they own the keys themselves
	Replica   int      // the number of this replica, from 0
	Replicas  int      // 0 without a service
	Shape     Shape
}

// connectTimeout is the longest time until a system decides.
const connectTimeout = 30 * time.Second

// Connect connects to the owner or to the other replicas.
func (c *Child) Connect(to Connection, _ *child.None) error {
	e, err := findSystem(to.System)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(context.Background(), connectTimeout, fmt.Errorf("no decision for %v", connectTimeout))
	defer cancel()
	c.keys = to.Shape.Keys
	if s, ok := e.system.(joiner); ok && to.Replicas > 0 {
		c.asker, err = s.join(ctx, to.Addresses, to.Replica, to.Shape)
	} else {
		c.asker, err = e.system.(connector).connect(ctx, to.Addresses[0], to.Shape)
	}
	return err
}

// Prime sends the requests of prime.
func (c *Child) Prime(part Part, _ *child.None) error {
	prime(c.asker, part, c.keys)
	return nil
}

// Begin begins a load. Count ends the load.
func (c *Child) Begin(l Load, _ *child.None) (err error) {
	runtime.GC()
	c.load, err = startLoad(c.asker, c.keys, l)
	return err
}

// Count counts decisions for the time d, ends the load, and returns the counts.
func (c *Child) Count(d time.Duration, counts *Counts) error {
	*counts = c.load.count(d)
	if a, ok := c.asker.(interface{ check() error }); ok {
		return a.check()
	}
	return nil
}

// Profile begins a CPU profile. With an empty file name, Profile ends the profile.
func (c *Child) Profile(file string, _ *child.None) error {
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
