package main

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	health "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

func TestEarlyRequestsWait(t *testing.T) {
	sim.RunReplicas(t, 2, func(c *sim.Cluster) {
		node := c.Start(1)[0].Node
		wasReady := false
		api := whenReady(node, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { wasReady = node.Ready() }))
		api.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/auth/api", nil))
		if !wasReady {
			t.Error("the request didn't wait until the node was ready")
		}
	})
}

// This sidecar waits for a replica to ask, which never comes.
func TestNothingIsDecidedBeforeReady(t *testing.T) {
	sim.Long(t)
	for name, value := range map[string]string{"CLUSTER": "test", "BIND": "127.0.0.1:0", "SEEDS": "127.0.0.1:1", "ASK_ONLY": "true"} {
		t.Setenv("SHOAL_"+name, value)
	}
	ctx, stop := context.WithCancel(t.Context())
	log, ended := new(output), make(chan error, 1)
	args := []string{"-rules", rulesOfTheDocs(t), "-no-token", "-listen", "127.0.0.1:0", "-ops", "127.0.0.1:0", "-envoy", "127.0.0.1:0"}
	go func() { ended <- run(ctx, args, io.Discard, log) }()
	defer func() {
		stop()
		<-ended
	}()

	w, err := http.Post("http://"+log.address(t, "listen")+"/take", "application/json", strings.NewReader(`{"rule": "api", "key": "a"}`))
	setup.Must(t, err)
	defer w.Body.Close()
	var problem struct{ Type, Detail string }
	setup.Must(t, json.NewDecoder(w.Body).Decode(&problem))
	if w.StatusCode != http.StatusServiceUnavailable || problem.Type != "urn:shoal:absent" || problem.Detail != notReadyMessage {
		t.Errorf("response before joining = %d %+v, want 503 with the type urn:shoal:absent and %q", w.StatusCode, problem, notReadyMessage)
	}

	conn, err := grpc.NewClient(log.address(t, "envoy"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	setup.Must(t, err)
	defer conn.Close()
	_, err = rls.NewRateLimitServiceClient(conn).ShouldRateLimit(ctx, &rls.RateLimitRequest{Domain: "edge", Descriptors: []*common.RateLimitDescriptor{{}}})
	if status.Code(err) != codes.Unavailable {
		t.Errorf("ShouldRateLimit() = %v, want Unavailable", err)
	}
	if answer, err := health.NewHealthClient(conn).Check(ctx, &health.HealthCheckRequest{}); answer.GetStatus() != health.HealthCheckResponse_NOT_SERVING {
		t.Errorf("Check() = %v, %v; want NOT_SERVING", answer, err)
	}
}
