package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
)

// All replicas of this service together allow each client one request per minute.
func Example() {
	ctx := context.Background()
	node, err := cluster.Start(ctx, cluster.Config{
		Bind:  "127.0.0.1:0", // the address for gossip; port 0 is any free port
		Seeds: nil,           // the gossip addresses of other replicas; none for the first replica
	})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close() // hands this replica's counts to the others
	if err := node.WaitReady(ctx); err != nil {
		log.Fatal(err)
	}

	limits := httpmw.New(node, httpmw.ClientIP())
	hello := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, "Hello, World!")
	})
	server := httptest.NewServer(limits.Rule("hello", "1/minute").Wrap(hello))
	defer server.Close()

	for range 2 {
		response, err := http.Get(server.URL)
		if err != nil {
			log.Fatal(err)
		}
		response.Body.Close()
		fmt.Println(response.Status)
	}
	// Output:
	// 200 OK
	// 429 Too Many Requests
}

// A service should open its port when its replica is ready.
func ExampleNode_WaitReady() {
	node, err := cluster.Start(context.Background(), cluster.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	fmt.Println(node.WaitReady(ctx))
	// Output: <nil>
}

// serve answers on addr until ctx is done, for example a signal.NotifyContext for SIGTERM. Then
// serve closes the server, and the node hands its partitions over. If addr can't be opened, serve
// closes the node at once.
func serve(ctx context.Context, addr string, node *cluster.Node, handler http.Handler) error {
	mux := http.NewServeMux()
	mux.Handle("/", handler)
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if !node.Ready() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	server := &http.Server{Addr: addr, Handler: mux}
	stopped := make(chan error, 1)
	go func() {
		<-ctx.Done()
		within, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		stopped <- server.Shutdown(within)
	}()
	err := server.ListenAndServe()
	if errors.Is(err, http.ErrServerClosed) {
		err = <-stopped
		server.Close() // ends the streams that outlast Shutdown, which frees their slots
	}
	return errors.Join(err, node.Close())
}

// A service should leave its cluster at SIGTERM.
func Example_leave() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	node, err := cluster.Start(ctx, cluster.Config{})
	if err != nil {
		log.Fatal(err)
	}
	time.AfterFunc(0, stop) // as SIGTERM does
	fmt.Println(serve(ctx, "127.0.0.1:0", node, http.NotFoundHandler()))
	// Output: <nil>
}
