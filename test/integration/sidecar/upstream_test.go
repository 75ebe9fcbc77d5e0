//go:build programs

package sidecar

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
	"github.com/shoal-dev/shoal/test/integration/internal/traffic"
)

// countingApp is a Flask application that knows nothing of Shoal. It appends a byte to the file
// SERVED for each request.
const countingApp = `
import os, flask
app = flask.Flask(__name__)

@app.post("/")
def index():
    with open(os.environ["SERVED"], "a") as served:
        served.write("x")
    return flask.request.data
`

// Three instances of Flask, each behind a sidecar, serve exactly the limit. A rolling restart and
// a crash give no tokens back.
func TestSidecarsBeforeFlask(t *testing.T) {
	const limit = 100
	dir, shoal, addresses := t.TempDir(), buildSidecar(t), program.FreeAddresses(t, 9)
	gossip, ports, operations := addresses[:3], addresses[3:6], addresses[6:]
	rules, served := write(t, dir, "rules.yaml", fmt.Sprintf("rules: {api: %d/day fixed}", limit)), filepath.Join(dir, "served")
	var apps [3]string
	var stops [3]func(os.Signal) error
	startSidecar := func(i int) {
		env := []string{"SHOAL_CLUSTER=test", "SHOAL_BIND=" + gossip[i], "SHOAL_SEEDS=" + strings.Join(gossip, ","), "SHOAL_REQUEST_TIMEOUT=" + requestTimeout.String()}
		stops[i] = startWithSignals(t, dir, env, shoal, "-rules", rules, "-ops", operations[i], "-upstream", "http://"+apps[i], "-proxy", ports[i]+"=api", "-hops", "0")
	}
	awaitCluster := func(operations []string) {
		for _, address := range operations {
			awaitReady(t, address)
			program.AwaitTrue(t, "a whole cluster", func() bool { return traffic.SidecarHasMembers("http://"+address, len(operations)) })
		}
	}
	// flood sends n requests to each of the ports, in parallel.
	flood := func(n int, ports ...string) *sync.WaitGroup {
		clients := new(sync.WaitGroup)
		for _, port := range ports {
			clients.Go(func() { count(n, func(int) int { return do(t, "POST", "http://"+port, "body") }) })
		}
		return clients
	}
	checkServed := func(when string, want int) {
		t.Helper()
		if text, _ := os.ReadFile(served); len(text) != want {
			t.Errorf("%s, the applications have served %d requests, want %d", when, len(text), want)
		}
	}
	for i := range apps {
		apps[i] = startPython(t, []string{"SERVED=" + served}, countingApp)
		startSidecar(i)
	}
	awaitCluster(operations)
	for i := range apps {
		clients := flood(10, ports[(i+1)%3], ports[(i+2)%3])
		must(t, stops[i](syscall.SIGTERM))
		startSidecar(i)
		awaitCluster(operations)
		clients.Wait()
	}
	checkServed("after the rolling restart", 60)
	flood(limit, ports...).Wait()
	checkServed("after a flood", limit)

	// Each sidecar crashes in turn, so one of them is the key's owner.
	for i := range apps {
		for _, gauge := range []string{"shoal_partitions_without_standby", "shoal_copy_lag_seconds"} {
			for _, address := range operations {
				program.AwaitTrue(t, gauge+" to be 0", func() bool { return traffic.SidecarHasGauge("http://"+address, gauge, 0) })
			}
		}
		stops[i](syscall.SIGKILL)
		flood(10, ports[(i+1)%3], ports[(i+2)%3]).Wait()
		startSidecar(i)
		awaitCluster(operations)
		flood(10, ports...).Wait()
	}
	checkServed("after the crashes", limit)
}
