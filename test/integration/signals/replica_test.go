//go:build unix

package signals

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
	"github.com/shoal-dev/shoal/test/integration/internal/traffic"
)

// Each of the customers has a quota of one request.
const customers, quota = 100, "1/720h"

// service is a program whose processes form a cluster.
type service struct {
	// command starts a process with a port for clients. The port for probes and metrics may differ.
	command func(api, spare string) (cmd *exec.Cmd, operations string)
	// take asks for one token of a customer's quota.
	take func(api string, customer int) (*http.Response, error)
}

func buildSidecar(t *testing.T) service {
	path, rules := program.BuildSidecar(t), filepath.Join(t.TempDir(), "rules.yaml")
	setup.Must(t, os.WriteFile(rules, []byte("rules: {api: "+quota+"}"), 0o644))
	return service{
		command: func(api, spare string) (*exec.Cmd, string) {
			return exec.Command(path, "-rules", rules, "-no-token", "-listen", api, "-ops", spare), spare
		},
		take: func(api string, customer int) (*http.Response, error) {
			body := fmt.Sprintf(`{"rule": "api", "key": "%d"}`, customer)
			return traffic.Client().Post("http://"+api+"/take", "application/json", strings.NewReader(body))
		},
	}
}

func buildDemoReplica(t *testing.T) service {
	path := program.BuildDemo(t)
	return service{
		command: func(api, _ string) (*exec.Cmd, string) {
			return exec.Command(path, "replica", "-v", "-linger", "0s", "-http", api), api
		},
		take: func(api string, customer int) (*http.Response, error) {
			return traffic.Client().Get(fmt.Sprintf("http://%s/try?limit=%s&key=%d", api, quota, customer))
		},
	}
}

// replica is a process of a service. It keeps its addresses when it starts again.
type replica struct {
	*program.Process
	t                      *testing.T
	service                service
	gossip, seeds          string
	api, spare, operations string
	log                    *os.File // the read end of the process's standard output and error
}

// startCluster starts three replicas, and uses up the quotas of all customers.
func startCluster(t *testing.T, s service) (a, b, c *replica) {
	addresses := program.FreeAddresses(t, 9)
	var replicas []*replica
	for i := range 3 {
		r := &replica{t: t, service: s, gossip: addresses[i], seeds: strings.Join(addresses[:3], ","), api: addresses[3+i], spare: addresses[6+i]}
		r.start()
		replicas = append(replicas, r)
	}
	awaitCluster(replicas...)
	replicas[0].askForAll(http.StatusOK)
	return replicas[0], replicas[1], replicas[2]
}

func (r *replica) start() {
	reader, writer, err := os.Pipe()
	setup.Must(r.t, err)
	defer writer.Close()
	r.t.Cleanup(func() { reader.Close() })
	go io.Copy(io.Discard, reader) // until the reader is closed

	cmd, operations := r.service.command(r.api, r.spare)
	// The long timeout keeps the failure policy out of the counts on a busy machine.
	cmd.Env = append(os.Environ(), "SHOAL_BIND="+r.gossip, "SHOAL_SEEDS="+r.seeds, "SHOAL_REQUEST_TIMEOUT=5s")
	cmd.Stdout, cmd.Stderr = writer, writer
	r.Process, r.operations, r.log = program.Start(r.t, cmd), operations, reader
}

// closeLog leaves the replica's output without a reader, so that its next write raises SIGPIPE.
func (r *replica) closeLog() { setup.Must(r.t, r.log.Close()) }

// awaitCluster waits until all replicas are ready, and know each other.
func awaitCluster(replicas ...*replica) {
	for _, r := range replicas {
		url := "http://" + r.operations
		program.AwaitTrue(r.t, url+" to join", func() bool {
			if r.Ended() {
				r.t.Fatalf("the replica at %s has ended: %v", url, r.Wait())
			}
			return traffic.HasJoined(url, len(replicas))
		})
	}
}

func (r *replica) wantQuotasUsedUp() {
	r.t.Helper()
	r.askForAll(http.StatusTooManyRequests)
}

// askForAll sends one request for each customer, and checks the status of the responses.
func (r *replica) askForAll(want int) {
	r.t.Helper()
	statuses := map[int]int{}
	for customer := range customers {
		response, err := r.service.take(r.api, customer)
		setup.Must(r.t, err)
		response.Body.Close()
		statuses[response.StatusCode]++
	}
	if statuses[want] != customers {
		r.t.Fatalf("status counts = %v, want only %d", statuses, want)
	}
}
