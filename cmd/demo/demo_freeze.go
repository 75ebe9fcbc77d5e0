package main

import (
	"net/http"
	"slices"

	"github.com/shoal-dev/shoal/internal/clock"
)

// SIGSTOP can't freeze a single replica, because all replicas share a process. Freeze simulates it
// by pausing the replica's sockets, background loops and HTTP handlers.

// Freeze implements dashboard.Cluster.
func (d *demo) Freeze(name string) (thaw func(), err error) {
	running := d.runningReplicas()
	i := slices.IndexFunc(running, func(r *replica) bool { return replicaName(r.number) == name })
	switch {
	case i < 0:
		return nil, errNotRunning(name)
	case len(running) == 1:
		return nil, errLastReplica
	}
	r := running[i]
	r.clock.Pause()
	r.host.Freeze()
	d.updateBalancer()
	return func() {
		r.clock.Resume()
		r.host.Thaw()
		d.updateBalancer()
	}, nil
}

// runningReplicas returns the live replicas that aren't frozen.
func (d *demo) runningReplicas() []*replica {
	return slices.DeleteFunc(d.liveReplicas(), func(r *replica) bool { return r.host.IsFrozen() })
}

// freezable wraps next so that requests block while the replica's clock c is paused. With a nil c,
// requests never block.
func freezable(c *clock.Clock, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		clock.WaitWhilePaused(clock.With(r.Context(), c))
		next.ServeHTTP(w, r)
	})
}
