package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"

	"github.com/shoal-dev/shoal/cmd/demo/internal/dashboard"
)

// This file implements dashboard.Cluster.

var (
	errTooManyReplicas = fmt.Errorf("the demo has room for only %d replicas, including the stopped and killed ones", maxReplicas)
	errLastReplica     = errors.New("at least one replica must keep running; start another one first")
	errClosing         = errors.New("the demo is shutting down")
)

func errNotRunning(name string) error { return fmt.Errorf("%q isn't running", name) }

// Replicas implements dashboard.Cluster.
func (d *demo) Replicas() []dashboard.Replica {
	var replicas []dashboard.Replica
	d.mu.Lock()
	defer d.mu.Unlock()
	for i, r := range slices.Concat(d.replicas, d.leaving) {
		replicas = append(replicas, dashboard.Replica{
			Node: r.node, Number: r.number, Zone: zoneName(r.number), Address: r.server.address(),
			Leaving: i >= len(d.replicas), Killed: r.killed.Load, Frozen: r.host.IsFrozen(),
		})
	}
	return replicas
}

// Start implements dashboard.Cluster.
func (d *demo) Start(ctx context.Context, name string) (string, error) {
	d.startMu.Lock()
	defer d.startMu.Unlock()
	if d.closed {
		return "", errClosing
	}
	number, err := d.freeNumber(name)
	if err != nil {
		return "", err
	}
	l, err := d.listen(number)
	if err != nil {
		return "", err
	}
	r, err := d.start(ctx, l, number)
	if err != nil {
		return "", err
	}
	d.background.Go(func() {
		_ = r.waitReady(context.Background()) // fails only if the replica stops first
		d.updateBalancer()
	})
	return r.node.Status().Name, nil
}

// freeNumber returns the number for a replica that starts: the number in name, or one that no
// replica has had if name is empty. It fails if the number is in use.
func (d *demo) freeNumber(name string) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if name == "" {
		if d.highestNumber == maxReplicas {
			return 0, errTooManyReplicas
		}
		return d.highestNumber + 1, nil
	}
	for _, r := range slices.Concat(d.replicas, d.leaving) {
		if replicaName(r.number) == name {
			return 0, fmt.Errorf("%s has not stopped", name)
		}
	}
	for number := 1; number <= d.highestNumber; number++ {
		if replicaName(number) == name {
			return number, nil
		}
	}
	return 0, fmt.Errorf("no replica has the name %q; use a name from replica-1 to replica-%d, or none for a new replica", name, d.highestNumber)
}

func replicaName(number int) string { return "replica-" + strconv.Itoa(number) }

// zoneName returns the zone of a replica. There are only two zones, so that one of them has
// several replicas even in the default demo of three.
func zoneName(number int) string {
	if number%2 == 1 {
		return "zone-a"
	}
	return "zone-b"
}

// listen opens the client port of a replica. It falls back to an ephemeral port if the usual port
// is in use.
func (d *demo) listen(number int) (net.Listener, error) {
	if d.port != 0 && d.port+number <= maxPort {
		l, err := net.Listen("tcp", net.JoinHostPort(d.host, strconv.Itoa(d.port+number)))
		if err == nil {
			return l, nil
		}
	}
	return net.Listen("tcp", net.JoinHostPort(d.host, "0"))
}

// Stop implements dashboard.Cluster.
func (d *demo) Stop(name string) error {
	removed, err := d.remove([]string{name}, true)
	if err != nil {
		return err
	}
	r := removed[0]
	d.updateBalancer()
	d.background.Go(func() {
		ctx, cancel := closeContext(context.Background())
		defer cancel()
		if err := r.close(ctx); err != nil {
			d.config.log.Warn("stopping a replica", "replica", r.number, "error", err)
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		d.leaving = slices.DeleteFunc(d.leaving, func(other *replica) bool { return other == r })
	})
	return nil
}

// Kill implements dashboard.Cluster.
func (d *demo) Kill(names ...string) error {
	removed, err := d.remove(names, false)
	if err != nil {
		return err
	}
	d.updateBalancer()
	// Disconnect all killed replicas before closing any node, so that they crash together. Otherwise one
	// of them could take over another's partitions, and pass those counts on to a survivor, which a real
	// crash of a zone wouldn't allow.
	for _, r := range removed {
		r.cutOff()
	}
	for _, r := range removed {
		d.background.Go(r.cleanUpAfterKill)
	}
	return nil
}

// remove removes the named replicas from d.replicas, and marks them as leaving if graceful is set,
// or else as killed. On error it removes none.
func (d *demo) remove(names []string, graceful bool) (removed []*replica, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	rest := slices.Clone(d.replicas)
	for _, name := range names {
		i := slices.IndexFunc(rest, func(r *replica) bool { return r.node.Status().Name == name })
		if i < 0 {
			return nil, errNotRunning(name)
		}
		removed = append(removed, rest[i])
		rest = slices.Delete(rest, i, i+1)
	}
	if len(rest) == 0 {
		return nil, errLastReplica
	}
	d.replicas = rest
	if graceful {
		d.leaving = append(d.leaving, removed...)
		return removed, nil
	}
	// Set killed while holding the lock. Otherwise the dashboard could find that a replica is gone while
	// its killed flag is still false, and show the replica as stopped.
	for _, r := range removed {
		r.killed.Store(true)
	}
	return removed, nil
}

// Sides implements dashboard.Cluster.
func (d *demo) Sides() map[string]int { return d.net.Sides() }

// Split implements dashboard.Cluster. The first half of the replicas is on one side.
func (d *demo) Split() error {
	replicas := d.liveReplicas()
	if len(replicas) < 2 {
		return errors.New("a split needs at least two replicas")
	}
	sides := map[string]int{}
	for _, r := range replicas[(len(replicas)+1)/2:] {
		sides[replicaName(r.number)] = 1
	}
	d.net.Split(sides)
	return nil
}

// Heal implements dashboard.Cluster.
func (d *demo) Heal() { d.net.Heal() }
