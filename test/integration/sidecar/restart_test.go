//go:build programs

package sidecar

import (
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// A sidecar that is asked as soon as it listens admits no key that is used up.
func TestRestartedSidecarAdmitsNothingUsedUp(t *testing.T) {
	const keys = 200
	s := startSidecars(t, 3, "rules: {api: 1/day}")[0]
	take := func(key int) int {
		return do(t, "POST", "http://"+s.api+"/take", fmt.Sprintf(`{"rule": "api", "key": "%d"}`, key), "Content-Type", "application/json")
	}
	if got := count(keys, take); got != fmt.Sprintf("map[200:%d]", keys) {
		t.Fatalf("status counts = %s, want map[200:%d]", got, keys)
	}
	setup.Must(t, s.stop(syscall.SIGTERM))
	s.start()
	for deadline := time.Now().Add(program.WaitTimeout); time.Now().Before(deadline); time.Sleep(time.Millisecond) { // AwaitPort would be too late
		if conn, err := net.Dial("tcp", s.api); err == nil {
			conn.Close()
			break
		}
	}
	if got := count(keys, take); strings.Contains(got, "200:") || !strings.Contains(got, "429:") {
		t.Errorf("status counts after the restart = %s, want some 429 and no 200", got)
	}
}

// Three instances of Flask, each with a sidecar, serve exactly the limit. A rolling restart and a
// crash give no tokens back.
func TestRestartsAndCrashesKeepTheCount(t *testing.T) {
	const limit = 100
	sidecars := startSidecars(t, 3, fmt.Sprintf("rules: {api: %d/day fixed}", limit))
	var apps []string
	for _, s := range sidecars {
		apps = append(apps, startFlask(t, s.env()))
	}
	var served atomic.Int64
	// flood sends n requests to each of the applications, in parallel.
	flood := func(n int, apps ...string) *sync.WaitGroup {
		clients := new(sync.WaitGroup)
		for _, app := range apps {
			clients.Go(func() {
				for range n {
					if do(t, "GET", "http://"+app, "") == http.StatusOK {
						served.Add(1)
					}
				}
			})
		}
		return clients
	}
	checkServed := func(when string, want int64) {
		t.Helper()
		if got := served.Load(); got != want {
			t.Errorf("%s, the applications have served %d requests, want %d", when, got, want)
		}
	}
	for i, s := range sidecars {
		clients := flood(10, apps[(i+1)%3], apps[(i+2)%3])
		setup.Must(t, s.stop(syscall.SIGTERM))
		s.start()
		awaitCluster(t, sidecars)
		clients.Wait()
	}
	checkServed("after the rolling restart", 60)
	flood(limit, apps...).Wait()
	checkServed("after a flood", limit)

	// Each sidecar crashes in turn, so one of them is the key's owner.
	for _, s := range sidecars {
		awaitCopies(t, sidecars)
		s.stop(syscall.SIGKILL)
		flood(10, apps...).Wait()
		s.start()
		awaitCluster(t, sidecars)
		flood(10, apps...).Wait()
	}
	checkServed("after the crashes", limit)
}
