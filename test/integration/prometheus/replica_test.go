//go:build programs

package prometheus

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	client "github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/prom"
)

// The environment variables of a replica: its name, and the seeds.
const nameVariable, seedsVariable = "SHOAL_REPLICA", "SHOAL_SEEDS"

func TestMain(m *testing.M) {
	if os.Getenv(nameVariable) == "" {
		os.Exit(m.Run())
	}
	if err := replica(os.Getenv(nameVariable), strings.Fields(os.Getenv(seedsVariable))); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// replica runs a replica until the process is killed. replica prints the addresses for gossip and
// for metrics.
func replica(name string, seeds []string) error {
	node, err := cluster.Start(context.Background(), cluster.Config{Name: name, Bind: "127.0.0.1:0", Seeds: seeds})
	if err != nil {
		return err
	}
	registry := client.NewRegistry()
	registry.MustRegister(prom.New(node))
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	fmt.Println(node.GossipAddress(), listener.Addr())
	go load(node)
	return http.Serve(listener, mux)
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
func startReplicas(t *testing.T) (metrics []string) {
	t.Helper()
	var seeds []string
	var last *exec.Cmd
	for _, name := range []string{"a", "b", "c", "d"} {
		last = exec.Command(os.Args[0])
		last.Env = append(os.Environ(), nameVariable+"="+name, seedsVariable+"="+strings.Join(seeds, " "))
		out, in, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer out.Close()
		last.Stdout = in
		start(t, last)
		_ = in.Close()
		line, err := bufio.NewReader(out).ReadString('\n')
		fields := strings.Fields(line)
		if err != nil || len(fields) != 2 {
			t.Fatalf("%s printed %q, %v", name, line, err)
		}
		seeds, metrics = append(seeds, fields[0]), append(metrics, "http://"+fields[1]+"/metrics")
	}
	for _, address := range metrics {
		await(t, address, func() bool { return ready(page(address)) })
	}
	_ = last.Process.Kill()
	targets := make([]string, 3)
	for i := range targets {
		targets[i] = strings.TrimSuffix(strings.TrimPrefix(metrics[i], "http://"), "/metrics")
	}
	return targets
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
