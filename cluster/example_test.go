package cluster_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
)

// All replicas of this service together allow each client one request per minute.
var (
	listen = flag.String("listen", "127.0.0.1:8000", "the address for clients")
	seeds  = flag.String("seeds", "", "gossip addresses of other replicas; none for the first replica")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	node, err := cluster.Start(ctx, cluster.Config{
		Bind:  "127.0.0.1:0", // the address for gossip; port 0 is any free port
		Seeds: strings.Fields(*seeds),
	})
	if err != nil {
		log.Fatal(err)
	}
	log.Print("gossip address: ", node.Status().Address)

	limits := httpmw.New(node, httpmw.ClientIP())
	hello := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, "Hello, World!")
	})
	server := &http.Server{Addr: *listen, Handler: limits.Rule("hello", "1/minute").Wrap(hello)}
	failed := make(chan error, 1)
	go func() {
		node.WaitReady(ctx)
		failed <- server.ListenAndServe()
	}()

	select {
	case err = <-failed: // for example, the port is in use
	case <-ctx.Done(): // SIGTERM or Ctrl-C
		within, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		err = server.Shutdown(within)
	}
	if err := errors.Join(err, node.Close()); err != nil {
		log.Fatal(err)
	}
}

// A client sends two requests to the service. Then SIGTERM ends the service.
func Example() {
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	*listen = free.Addr().String()
	free.Close()
	go func() {
		for range 2 {
			fmt.Println(get("http://" + *listen))
		}
		self, _ := os.FindProcess(os.Getpid())
		self.Signal(syscall.SIGTERM)
	}()
	main()
	// Output:
	// 200 OK
	// 429 Too Many Requests
}

// get returns the status of an answer, and waits until the server listens.
func get(url string) string {
	for {
		response, err := http.Get(url)
		if err == nil {
			response.Body.Close()
			return response.Status
		}
		time.Sleep(time.Millisecond)
	}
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
