//go:build programs

package sidecar

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// A sidecar that is asked as soon as it listens admits no key that is used up.
func TestRestartedSidecarAdmitsNothingUsedUp(t *testing.T) {
	const keys = 200
	dir, shoal, addresses := t.TempDir(), buildSidecar(t), program.FreeAddresses(t, 9)
	gossip, apis, operations := addresses[:3], addresses[3:6], addresses[6:]
	rules := write(t, dir, "rules.yaml", "rules: {api: 1/day}")
	startSidecar := func(i int) (stop func() error) {
		env := []string{"SHOAL_CLUSTER=test", "SHOAL_BIND=" + gossip[i], "SHOAL_SEEDS=" + strings.Join(gossip, ","),
			"SHOAL_REQUEST_TIMEOUT=" + requestTimeout.String()}
		return start(t, dir, env, shoal, "-rules", rules, "-no-token", "-host", "shop.example", "-listen", apis[i], "-ops", operations[i])
	}
	take := func(key int) int {
		return do(t, "POST", "http://"+apis[0]+"/take", fmt.Sprintf(`{"rule": "api", "key": "%d"}`, key), "Content-Type", "application/json")
	}
	stop := startSidecar(0)
	startSidecar(1)
	startSidecar(2)
	for _, address := range operations {
		awaitReady(t, address)
	}
	if got := count(keys, take); got != fmt.Sprintf("map[200:%d]", keys) {
		t.Fatalf("status counts = %s, want map[200:%d]", got, keys)
	}
	must(t, stop())
	startSidecar(0)
	for deadline := time.Now().Add(program.WaitTimeout); time.Now().Before(deadline); time.Sleep(time.Millisecond) { // AwaitPort would be too late
		if conn, err := net.Dial("tcp", apis[0]); err == nil {
			conn.Close()
			break
		}
	}
	if got := count(keys, take); strings.Contains(got, "200:") || !strings.Contains(got, "429:") {
		t.Errorf("status counts after the restart = %s, want some 429 and no 200", got)
	}
}
