//go:build programs

package sidecar

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// While all sidecars pause, as under a CPU limit, their health checks time out. HAProxy must still pass
// calls on, because a slow answer is better than none.
func TestTierAnswersWhileAllChecksFail(t *testing.T) {
	const failuresUntilDown = 3 // HAProxy's default for "fall"
	api := startSidecars(t, 1, "rules: {api: 100/hour}")[0].api
	var paused []*sidecar
	var timedOut [3]atomic.Int64
	for i := range timedOut {
		operations := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			<-r.Context().Done()
			timedOut[i].Add(1)
		}))
		t.Cleanup(operations.Close)
		paused = append(paused, &sidecar{api: api, operations: operations.Listener.Addr().String()})
	}
	balancer := startBalancer(t, paused)
	for i := range timedOut {
		program.AwaitTrue(t, "failed health checks", func() bool { return timedOut[i].Load() > failuresUntilDown })
	}
	for range paused {
		if status := do(t, "POST", "http://"+balancer.api+"/take", `{"rule": "api", "key": "ann"}`, "Content-Type", "application/json"); status != http.StatusOK {
			t.Errorf("status of /take = %d, want 200", status)
		}
	}
}
