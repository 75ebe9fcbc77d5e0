// Package replica runs a cluster.Node in a child process. The program begins with
//
//	child.Main(new(replica.Server))
//
// and then calls [Start] for each replica. To run more code beside the node, embed [Server] in a
// type with further methods, and call these by child.Call.
package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/processes/child"
)

// Config has the fields of cluster.Config that tests set.
type Config struct {
	Name, Zone     string
	Bind           string // the default is a free port on loopback
	Advertise      string
	Seeds          []string
	Snapshots      string // a directory; the default is none
	RequestTimeout time.Duration
	TopKeys        int
	LogLevel       slog.Level
}

// Quiet is the LogLevel for tests whose faults are meant to cause warnings.
const Quiet = slog.LevelError

// Server has the methods that the parent process calls.
type Server struct {
	Node *cluster.Node // nil before Start
	// WrapStorage, if not nil, makes the node's storage from the directory of Config.Snapshots.
	WrapStorage func(cluster.Storage) cluster.Storage
}

// Start starts the node, and returns its address for Config.Seeds.
func (s *Server) Start(c Config, address *string) (err error) {
	config := cluster.Config{
		Name: c.Name, Zone: c.Zone, Cluster: "test", Secret: []byte("S3cret of the test processes"),
		Bind: c.Bind, Advertise: c.Advertise, Seeds: c.Seeds,
		RequestTimeout: c.RequestTimeout, TopKeys: c.TopKeys,
		Log: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: c.LogLevel})),
	}
	if c.Bind == "" {
		config.Bind = "127.0.0.1:0"
	}
	if c.Snapshots != "" {
		config.Snapshots = cluster.Dir(c.Snapshots)
	}
	if s.WrapStorage != nil {
		config.Snapshots = s.WrapStorage(config.Snapshots)
	}
	s.Node, err = cluster.Start(context.Background(), config)
	if err != nil {
		return err
	}
	*address = s.Node.Status().Address
	return nil
}

// Close lets the node leave the cluster.
func (s *Server) Close(child.None, *child.None) error { return s.Node.Close() }

// State is what a replica knows about itself and the others.
type State struct {
	cluster.Metrics
	Status    cluster.Status
	Overrides []cluster.OverrideInfo
}

// State returns the current state.
func (s *Server) State(_ child.None, state *State) error {
	*state = State{s.Node.Metrics(), s.Node.Status(), s.Node.Overrides()}
	return nil
}

// Keys are Count keys under one limit, beginning with the number First.
type Keys struct {
	Limit        string
	First, Count int
}

// Rule returns the rule of the keys. Its name is the limit.
func (k Keys) Rule() *bucket.Rule { return bucket.MustRule(k.Limit, k.Limit) }

// Key returns the text of key i, for i from 0 to Count-1.
func (k Keys) Key(i int) string { return "user " + strconv.Itoa(k.First+i) }

// Charge is the argument of Server.Charge.
type Charge struct {
	Keys
	Tokens int64
}

// Charge takes tokens from each key, until a request has been allowed and the owner has answered.
//
// A denial doesn't show that the key has been charged. An owner that is late charges a request that
// this replica has already denied, denies the next try for that reason, and then gets the refund.
func (s *Server) Charge(c Charge, _ *child.None) error {
	return c.each(func(rule *bucket.Rule, i int) error {
		isCharged := false
		return poll("an allowed request and an answer of the owner", func() (bool, error) {
			d, err := s.Node.Take(context.Background(), rule, c.Key(i), c.Tokens)
			isCharged = isCharged || d.Allowed
			return isCharged && !d.Degraded, err
		})
	})
}

// Remaining returns the tokens that each key has left according to its owner.
func (s *Server) Remaining(k Keys, tokens *[]int64) error {
	*tokens = make([]int64, k.Count)
	return k.each(func(rule *bucket.Rule, i int) error {
		return poll("an answer of the owner", func() (bool, error) {
			d, err := s.Node.Peek(context.Background(), rule, k.Key(i), 0)
			(*tokens)[i] = d.Remaining
			return !d.Degraded, err
		})
	})
}

// each calls f for each key. Several calls run at once.
func (k Keys) each(f func(rule *bucket.Rule, i int) error) error {
	const workers = 64
	var wg sync.WaitGroup
	rule, errs := k.Rule(), make([]error, workers)
	for w := range workers {
		wg.Go(func() {
			for i := w; i < k.Count; i += workers {
				if err := f(rule, i); err != nil {
					errs[w] = fmt.Errorf("%s: %w", k.Key(i), err)
					return
				}
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// poll calls try until it is done. On a busy machine an owner is sometimes late.
func poll(awaited string, try func() (isDone bool, err error)) error {
	for began := time.Now(); time.Since(began) < WaitTimeout; time.Sleep(pollInterval) {
		if isDone, err := try(); isDone || err != nil {
			return err
		}
	}
	return fmt.Errorf("waited %v in vain for %s", WaitTimeout, awaited)
}
