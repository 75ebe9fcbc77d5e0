//go:build programs

package prometheus

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	client "github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/prom"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

func TestMain(m *testing.M) {
	child.Main(new(Replica))
	os.Exit(m.Run())
}

// Replica has the methods that the test calls in a child process.
type Replica struct{ replica.Server }

// ServeMetrics starts some load, and returns the address for /metrics.
func (r *Replica) ServeMetrics(_ child.None, address *string) error {
	registry := client.NewRegistry()
	registry.MustRegister(prom.New(r.Node))
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	*address = listener.Addr().String()
	go load(r.Node)
	go http.Serve(listener, promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	return nil
}

// load sends requests for keys of all owners. The rules allow, deny and would deny requests.
func load(node *cluster.Node) {
	rules := []*bucket.Rule{
		bucket.MustRule("api", "1000/second"),
		bucket.MustRule("login", "2/minute"),
		bucket.MustRule("search", "2/minute", bucket.WithMode(bucket.Shadow)),
	}
	for i := 0; ; i++ {
		for _, rule := range rules {
			if _, err := node.Take(context.Background(), rule, fmt.Sprint("user ", i%50), 1); err != nil {
				panic(err)
			}
		}
		time.Sleep(2 * time.Millisecond)
	}
}

// startReplicas starts four replicas, kills the last after all have joined, and returns the
// addresses for the metrics of the others.
func startReplicas(t *testing.T) (targets []string) {
	t.Helper()
	var seeds []string
	var last *child.Process
	for _, name := range []string{"a", "b", "c", "d"} {
		p, seed, err := replica.Start(t.Context(), replica.Config{Name: name, Seeds: seeds, LogLevel: replica.Quiet}, child.Options{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		target, err := child.Call[child.None, string](p, "ServeMetrics", child.None{})
		if err != nil {
			t.Fatal(err)
		}
		last, seeds, targets = p, append(seeds, seed), append(targets, target)
	}
	for _, target := range targets {
		program.AwaitTrue(t, target, func() bool { return ready(page("http://" + target + "/metrics")) })
	}
	last.Kill()
	return targets[:3]
}

// page returns the page at an address, or the text of the error.
func page(address string) string {
	response, err := http.Get(address)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	var b strings.Builder
	_, _ = bufio.NewReader(response.Body).WriteTo(&b)
	return b.String()
}

// ready reports whether a replica is ready, has three other members, and has forwarded requests.
func ready(metrics string) bool {
	var members, isReady bool
	for line := range strings.Lines(metrics) {
		members = members || strings.HasPrefix(line, "shoal_members{") && strings.HasSuffix(line, " 4\n")
		isReady = isReady || strings.HasPrefix(line, "shoal_ready{") && strings.HasSuffix(line, " 1\n")
	}
	return members && isReady && strings.Contains(metrics, `path="forwarded"`)
}
