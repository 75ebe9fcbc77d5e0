package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/cmd/demo/internal/cutnet"
	"github.com/shoal-dev/shoal/contrib/credential"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/clock"
)

// replicaConfig holds the flags of "demo replica".
type replicaConfig struct {
	httpAddress string // host:port for clients
	// Cluster is exported, because fmt calls the methods only of exported fields. Printing a
	// replicaConfig would otherwise bypass the methods of cluster.Config that redact the secret.
	Cluster   cluster.Config
	clientKey httpmw.Key        // identifies the client of a request
	linger    time.Duration     // how long to serve after the replica is no longer ready
	mysql     credential.Secret // database that lists the continents (a DSN), if any
	log       *slog.Logger
}

// replica is one replica of the service: a node of the cluster, and a server for clients.
type replica struct {
	node       *cluster.Node
	server     *server
	admin      http.Handler // admin page; served only through the load balancer
	closing    atomic.Bool  // set when the shutdown begins; makes /readyz fail
	linger     time.Duration
	log        *slog.Logger
	closeAtlas func() error

	// These fields are set only when all replicas run in one process, not by "demo replica".
	host   *cutnet.Host
	clock  *clock.Clock
	number int
	killed atomic.Bool
}

// startReplica starts a replica. The replica looks for others in the background.
func startReplica(ctx context.Context, c replicaConfig) (*replica, error) {
	l, err := listen("-http", "the replica", c.httpAddress)
	if err != nil {
		return nil, err
	}
	return startReplicaOn(ctx, l, c)
}

// startReplicaOn starts a replica that serves clients on l. On error it closes l.
func startReplicaOn(ctx context.Context, l net.Listener, c replicaConfig) (*replica, error) {
	continents, closeAtlas, err := openAtlas(c.mysql, c.log)
	if err != nil {
		_ = l.Close()
		return nil, err
	}
	node, err := cluster.Start(ctx, c.Cluster)
	if err != nil {
		_ = l.Close()
		return nil, errors.Join(err, closeAtlas())
	}
	page, err := newAdmin(node, c.log)
	if err != nil {
		_ = l.Close()
		return nil, errors.Join(err, node.Close(), closeAtlas())
	}
	r := &replica{node: node, admin: page, linger: c.linger, log: c.log, closeAtlas: closeAtlas}
	routes := newRoutes(node, c.clientKey, r.ready, continents, c.log)
	r.server = serve(l, freezable(clock.From(ctx), routes), c.log)
	return r, nil
}

// ready reports whether the replica should receive requests.
func (r *replica) ready() bool { return !r.closing.Load() && r.node.Ready() }

func (r *replica) printStarted(w io.Writer) {
	gossip := r.node.Status().Address
	if gossip == "" {
		gossip = "none"
	}
	fmt.Fprintf(w, "replica %s: http://%s, gossip %s\n", r.node.Status().Name, r.server.address(), gossip)
}

func (r *replica) waitReady(ctx context.Context) error { return r.node.WaitReady(ctx) }

func (r *replica) printReady(w io.Writer) {
	s := r.node.Status()
	fmt.Fprintf(w, "ready: %s, owns %d of 1024 partitions\n", pluralize(len(s.Members), "replica"), s.Ownership.Owned)
}

// close shuts the replica down in three steps. It reports not ready and lingers, so that load
// balancers notice. It waits for running requests. Then the node hands its partitions over and
// leaves the cluster.
func (r *replica) close(ctx context.Context) error {
	r.closing.Store(true)
	sleep(ctx, r.linger)
	err := r.closeServer(ctx)
	r.closeNode(ctx)
	return err
}

// closeServer stops the HTTP server, waits for running requests, and closes the database.
func (r *replica) closeServer(ctx context.Context) error {
	return errors.Join(r.server.close(ctx), r.closeAtlas())
}

// closeNode leaves the cluster. It ignores the error, which the node logs itself.
func (r *replica) closeNode(ctx context.Context) { _ = r.node.Close() }

// cutOff simulates kill -9: the node's sockets close at once, so no peer receives a leave message.
// Call cleanUpAfterKill afterwards.
func (r *replica) cutOff() {
	r.closing.Store(true)
	r.host.Kill()
}

// cleanUpAfterKill closes a killed replica's client connections, and stops its goroutines.
func (r *replica) cleanUpAfterKill() {
	_ = r.server.http.Close()
	<-r.server.ended
	_ = r.closeAtlas()
	_ = r.node.Close() // frees the memory
}

// pluralize formats a count with its noun, as in "1 replica" or "3 replicas".
func pluralize(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
