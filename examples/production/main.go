// Command production is the service of docs/production.md, for you to copy. It has a limit for each
// client and one for all, probes, metrics and the admin page, and loses neither a request nor a count
// when it stops. Start it:
//
//	export ADMIN_PASSWORD=$(openssl rand -hex 32)
//	go run .
//
// Then try these, with the same ADMIN_PASSWORD:
//
//	curl -i '127.0.0.1:8080/hello?name=ann'
//	curl -i 127.0.0.1:8080/readyz
//	curl -i 127.0.0.1:8081/metrics
//	curl -i -u "ann:$ADMIN_PASSWORD" 127.0.0.1:8081/admin/status
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/contrib/credential"
	"github.com/shoal-dev/shoal/contrib/prom"
	"github.com/shoal-dev/shoal/httpmw"
)

func main() {
	listen := flag.String("listen", ":8080", "address for clients and probes")
	ops := flag.String("ops", ":8081", "private address for metrics and the admin page")
	flag.Parse()
	if err := run(*listen, *ops); err != nil {
		log.Fatal(err) // not in run, where it would skip the deferred calls that close the node
	}
}

func run(listen, ops string) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	config, err := cluster.ConfigFromEnv()
	if err != nil {
		return err
	}
	node, err := cluster.Start(ctx, config)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close()) }() // hands the counts to the other replicas, once the servers have stopped

	operators, err := operatorRoutes(node)
	if err != nil {
		return err
	}
	public := &http.Server{Addr: listen, Handler: clientRoutes(node), ReadHeaderTimeout: 10 * time.Second}
	private := &http.Server{Addr: ops, Handler: operators, ReadHeaderTimeout: 10 * time.Second}
	failed := make(chan error, 2)
	for _, server := range []*http.Server{public, private} {
		go func() { failed <- server.ListenAndServe() }()
		defer server.Close() // cancels requests that outlast Shutdown, so that they free any concurrency slots
	}
	select {
	case <-ctx.Done():
	case err = <-failed:
	}

	drain, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return errors.Join(err, public.Shutdown(drain))
}

func clientRoutes(node *cluster.Node) http.Handler {
	api := http.NewServeMux()
	api.HandleFunc("/hello", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, "Hello,", r.FormValue("name"))
	})
	limits := httpmw.New(node, httpmw.TrustHops(1)) // by address, behind one load balancer
	perAddress := limits.Rule("address", "1000/hour fixed")
	// All clients share this limit: set it to what your service can bear. With slack, a replica admits most
	// requests without asking the replica that counts the key.
	capacity := limits.Rule("capacity", "10000/second; slack 1000", httpmw.Const("all"))

	mux := http.NewServeMux()
	mux.Handle("/", perAddress.Wrap(capacity.Wrap(api)))
	mux.HandleFunc("GET /healthz", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if !node.Ready() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	return mux
}

func operatorRoutes(node *cluster.Node) (http.Handler, error) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(prom.New(node))
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))

	// Refuse to start without a password. Otherwise a deploy that has lost the variable would go unnoticed
	// until you need the admin page's kill switch, which turns the limits off.
	password := credential.New(os.Getenv("ADMIN_PASSWORD"))
	if err := password.Check(); err != nil {
		return nil, fmt.Errorf("ADMIN_PASSWORD: %w", err)
	}
	page, err := admin.New(node, admin.Options{Password: password})
	if err != nil {
		return nil, err
	}
	mux.Handle("/admin/", http.StripPrefix("/admin", page))
	return mux, nil
}
