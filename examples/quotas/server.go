package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// service is one replica of the API.
type service struct {
	limiter bucket.Limiter // the node
	store   store
	plans   map[string]plan
}

// serve runs a replica until ctx ends.
func serve(ctx context.Context, o options, config cluster.Config, store store) (err error) {
	validKeys, err := awaitStore(ctx, store)
	if err != nil {
		return nil // interrupted
	}
	node, err := cluster.Start(ctx, config)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close()) }() // hands the counts to the other replicas, once all else has stopped
	s := &service{node, store, allPlans()}
	operators, err := s.operatorRoutes(node)
	if err != nil {
		return err
	}
	if node.WaitReady(ctx) != nil {
		return nil // interrupted
	}

	clients := http.NewServeMux()
	clients.Handle("/", s.apiRoutes(validKeys))
	// The probe doesn't check the database. An outage hits all replicas at once, so such a check would make
	// the load balancer drop them all.
	clients.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if !node.Ready() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	public := &http.Server{Addr: o.listen, Handler: clients, ReadHeaderTimeout: 10 * time.Second}
	private := &http.Server{Addr: o.ops, Handler: operators, ReadHeaderTimeout: 10 * time.Second}
	failed := make(chan error, 2)
	for _, server := range []*http.Server{public, private} {
		go func() { failed <- server.ListenAndServe() }()
		defer server.Close()
	}

	ctx, stopExport := context.WithCancel(ctx)
	var exporter sync.WaitGroup
	exporter.Go(func() { s.exportUntilDone(ctx, o.exportInterval) })
	defer exporter.Wait()
	defer stopExport()

	select {
	case <-ctx.Done():
	case err = <-failed:
	}
	drain, cancel := context.WithTimeout(context.Background(), 10*time.Second) // longer than your slowest request
	defer cancel()
	if drainErr := public.Shutdown(drain); drainErr != nil {
		return errors.Join(err, fmt.Errorf("waiting for the running requests: %w", drainErr))
	}
	return err
}

// awaitStore waits until the database works, and returns the valid API keys. Its only error is that of ctx.
//
// A new replica can't tell a wrong DATABASE_URL from a database that is away, and could check no API key in
// either case. So it neither joins the cluster nor opens its ports. A rolling deploy with a wrong URL then
// stalls while the old replicas go on serving, and after an outage the replica starts by itself.
func awaitStore(ctx context.Context, store store) ([]keyHash, error) {
	for ctx.Err() == nil {
		keys, readErr := store.validKeys(ctx)
		err := cmp.Or(readErr, store.saveReadings(ctx, nil)) // the empty write detects a read-only database
		if err == nil {
			return keys, nil
		}
		slog.Error("waiting for the database; check DATABASE_URL, and load schema.sql", "error", err)
		sleep(ctx, 2*time.Second)
	}
	return nil, ctx.Err()
}

// sleep returns after d, or when ctx ends.
func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
