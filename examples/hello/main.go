// Command hello is the smallest service with limits. Start it, and the sixth request gets 429:
//
//	go run .
//	curl -i '127.0.0.1:8000/?try=[1-6]'
//
// All copies that find each other share the limit:
//
//	SHOAL_BIND=127.0.0.1:7946 SHOAL_SEEDS=127.0.0.1:7946,127.0.0.1:7947 go run .
//	SHOAL_BIND=127.0.0.1:7947 SHOAL_SEEDS=127.0.0.1:7946,127.0.0.1:7947 go run . -listen 127.0.0.1:8001
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
)

func main() {
	listen := flag.String("listen", "127.0.0.1:8000", "address for clients")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	config, err := cluster.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	node, err := cluster.Start(ctx, config)
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close() // hands this replica's counts to the others
	if node.WaitReady(ctx) != nil {
		return // interrupted
	}

	limits := httpmw.New(node, httpmw.ClientIP())
	hello := func(w http.ResponseWriter, r *http.Request) { fmt.Fprintln(w, "Hello!") }
	mux := http.NewServeMux()
	mux.Handle("/{$}", limits.Rule("hello", "5/minute").Wrap(http.HandlerFunc(hello)))

	server := &http.Server{Addr: *listen, Handler: mux}
	go func() {
		if err := server.ListenAndServe(); err != http.ErrServerClosed {
			log.Fatal(err)
		}
	}()
	<-ctx.Done()
	drain, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	server.Shutdown(drain) // running requests finish before the node closes
}
