//go:build programs

package sidecar

import (
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// testFailsOpen shows that a client fails open while no sidecar is there to decide, and never because
// one is too busy. statuses returns those of two requests to routes that fail open, with a client for
// the API at address, whose timeout is in seconds.
func testFailsOpen(t *testing.T, rules string, statuses func(t *testing.T, address, timeout string) string) {
	const served, failed = "200 200", "500 500"
	check := func(t *testing.T, address, timeout, want string) {
		t.Helper()
		if got := statuses(t, address, timeout); got != want {
			t.Errorf("the statuses are %q, want %q", got, want)
		}
	}
	shoal := program.BuildSidecar(t)

	t.Run("no sidecar", func(t *testing.T) { check(t, program.FreeAddress(t), "60", served) })
	t.Run("a sidecar that starts", func(t *testing.T) {
		// It waits for a replica to ask, which never comes.
		dir, addresses := t.TempDir(), program.FreeAddresses(t, 2)
		env := []string{"SHOAL_CLUSTER=test", "SHOAL_BIND=127.0.0.1:0", "SHOAL_SEEDS=" + addresses[1], "SHOAL_ASK_ONLY=true"}
		start(t, dir, env, shoal, "-rules", write(t, dir, "rules.yaml", rules), "-no-token", "-listen", addresses[0], "-ops", "127.0.0.1:0")
		program.AwaitPort(t, addresses[0])
		check(t, addresses[0], "60", served)
	})
	t.Run("the manual's HAProxy", func(t *testing.T) {
		s := startSidecarsOf(t, shoal, 1, rules)[0]
		balancer := startBalancer(t, []*sidecar{s, s, s})
		setup.Must(t, s.process.Signal(syscall.SIGSTOP))
		t.Run("with a sidecar that gets no CPU", func(t *testing.T) { check(t, balancer.api, "1", failed) })
		s.stop(syscall.SIGKILL)
		program.AwaitTrue(t, "HAProxy to notice", func() bool {
			response, err := http.Get("http://" + balancer.api)
			if err != nil {
				return false
			}
			response.Body.Close()
			return response.Header.Get("Content-Type") == "application/problem+json"
		})
		t.Run("without sidecars", func(t *testing.T) { check(t, balancer.api, "60", served) })
	})
	t.Run("a proxy whose queue is full", func(t *testing.T) {
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, `{"status":503}`, http.StatusServiceUnavailable)
		}))
		defer proxy.Close()
		check(t, proxy.Listener.Addr().String(), "60", failed)
	})
}
