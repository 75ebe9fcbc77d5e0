//go:build programs

package sidecar

import (
	"encoding/json"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
	"github.com/shoal-dev/shoal/test/integration/internal/traffic"
)

// sidecar is a process of cmd/shoal, which keeps its addresses when it starts again.
type sidecar struct {
	gossip, api, operations string
	hasTLS                  bool

	program string // for the next start
	start   func()
	stop    func(os.Signal) error
	process *os.Process
}

// startSidecars starts n sidecars with the text of a rules file, and waits until they are one
// cluster.
func startSidecars(t *testing.T, n int, rules string) []*sidecar {
	t.Helper()
	return startSidecarsOf(t, program.BuildSidecar(t), n, rules)
}

// startSidecarWithFlags starts a standalone sidecar with further flags. Its rules may have quotas.
func startSidecarWithFlags(t *testing.T, rules string, flags ...string) *sidecar {
	t.Helper()
	dir, addresses := t.TempDir(), program.FreeAddresses(t, 2)
	s := &sidecar{api: addresses[0], operations: addresses[1]}
	args := []string{program.BuildSidecar(t), "-rules", write(t, dir, "rules.yaml", rules), "-no-token", "-listen", s.api, "-ops", s.operations}
	s.process, s.stop = startProcess(t, dir, []string{"SHOAL_SNAPSHOTS=off"}, append(args, flags...)...)
	awaitCluster(t, []*sidecar{s})
	return s
}

// startSidecarsOf is like startSidecars, with a given program and further variables.
func startSidecarsOf(t *testing.T, shoal string, n int, rules string, variables ...string) (sidecars []*sidecar) {
	t.Helper()
	dir, addresses := t.TempDir(), program.FreeAddresses(t, 3*n)
	rulesFile := write(t, dir, "rules.yaml", rules)
	seeds := strings.Join(addresses[:n], ",")
	for i := range n {
		s := &sidecar{gossip: addresses[i], api: addresses[n+i], operations: addresses[2*n+i], program: shoal}
		env := []string{"SHOAL_CLUSTER=test", "SHOAL_BIND=" + s.gossip, "SHOAL_SEEDS=" + seeds, "SHOAL_REQUEST_TIMEOUT=" + requestTimeout.String()}
		env = append(env, variables...)
		s.start = func() {
			s.process, s.stop = startProcess(t, dir, env, s.program, "-rules", rulesFile, "-no-token", "-host", "shop.example", "-listen", s.api, "-ops", s.operations)
		}
		s.start()
		sidecars = append(sidecars, s)
	}
	awaitCluster(t, sidecars)
	return sidecars
}

// awaitCluster waits until all sidecars are ready, and know each other.
func awaitCluster(t *testing.T, sidecars []*sidecar) {
	t.Helper()
	for _, s := range sidecars {
		url := "http://" + s.operations
		program.AwaitTrue(t, "the sidecar at "+url, func() bool { return traffic.HasJoined(url, len(sidecars)) })
	}
}

// awaitCopies waits until the standbys have all counts, so that a crash loses none.
func awaitCopies(t *testing.T, sidecars []*sidecar) {
	t.Helper()
	for _, gauge := range []string{"shoal_partitions_without_standby", "shoal_copy_lag_seconds"} {
		for _, s := range sidecars {
			program.AwaitTrue(t, gauge+" to be 0", func() bool { return traffic.SidecarHasGauge("http://"+s.operations, gauge, 0) })
		}
	}
}

// reset gives this test's address all its tokens of the rule api back.
func (s *sidecar) reset(t *testing.T) {
	t.Helper()
	if status := do(t, "POST", "http://"+s.api+"/reset", `{"rule": "api", "key": "127.0.0.1"}`, "Content-Type", "application/json"); status >= 300 {
		t.Fatalf("status of /reset = %d, want success", status)
	}
}

// call posts a body to the JSON API, and decodes the answer.
func (s *sidecar) call(t *testing.T, path, body string, answer any) (status int) {
	t.Helper()
	response, err := http.Post("http://"+s.api+path, "application/json", strings.NewReader(body))
	setup.Must(t, err)
	defer response.Body.Close()
	setup.Must(t, json.NewDecoder(response.Body).Decode(answer))
	return response.StatusCode
}

// usage is a part of the answer of /usage.
type usage struct {
	Limits  []struct{ Used int64 }
	Waiting int
}

func (s *sidecar) usage(t *testing.T, rule, key string) (u usage) {
	t.Helper()
	body, err := json.Marshal(fields{"rule": rule, "key": key})
	setup.Must(t, err)
	if status := s.call(t, "/usage", string(body), &u); status != http.StatusOK {
		t.Fatalf("status of /usage = %d, want 200", status)
	}
	return u
}

// used returns the tokens that a key has used of a rule's last limit.
func (s *sidecar) used(t *testing.T, rule, key string) int64 {
	t.Helper()
	limits := s.usage(t, rule, key).Limits
	return limits[len(limits)-1].Used
}
