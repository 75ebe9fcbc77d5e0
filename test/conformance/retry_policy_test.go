package conformance

import (
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthgrpc "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/grpcmw"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/test/sim"
)

// These tests let a grpc-go client retry by its own policy. Shoal's pushback must not serve it worse
// than the control, a limiter that returns only the status code.

// retryPolicy makes five attempts, with pauses from 1 to 5 s.
const retryPolicy = `{"methodConfig": [{"name": [{}], "retryPolicy": {"maxAttempts": 5, "initialBackoff": "1s",
	"maxBackoff": "5s", "backoffMultiplier": 2, "retryableStatusCodes": ["RESOURCE_EXHAUSTED"]}}]}`

// limitedServer serves gRPC under a rule, until the test ends.
type limitedServer func(*testing.T, net.Listener, *cluster.Node, *bucket.Rule)

var limitedServers = map[string]limitedServer{"control": serveControl, "grpcmw": serveWithGRPCMW, "httpmw": serveWithHTTPMW}

func serveControl(t *testing.T, l net.Listener, node *cluster.Node, rule *bucket.Rule) {
	serveWithInterceptor(t, l, func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		if d, err := node.Take(ctx, rule, "ann", 1); err != nil || !d.Allowed {
			return nil, status.Error(codes.ResourceExhausted, "denied")
		}
		return handler(ctx, request)
	})
}

func serveWithGRPCMW(t *testing.T, l net.Listener, node *cluster.Node, rule *bucket.Rule) {
	serveWithInterceptor(t, l, grpcmw.New(node, grpcmw.Const("ann")).With(rule).Unary())
}

func serveWithInterceptor(t *testing.T, l net.Listener, interceptor grpc.UnaryServerInterceptor) {
	server := newHealthServer(grpc.UnaryInterceptor(interceptor))
	go server.Serve(l)
	t.Cleanup(server.Stop)
}

func serveWithHTTPMW(t *testing.T, l net.Listener, node *cluster.Node, rule *bucket.Rule) {
	server := &http.Server{Handler: httpmw.New(node, httpmw.Const("ann")).With(rule).Wrap(newHealthServer()), Protocols: new(http.Protocols)}
	server.Protocols.SetUnencryptedHTTP2(true)
	go server.Serve(l)
	t.Cleanup(func() { _ = server.Close() })
}

func newHealthServer(options ...grpc.ServerOption) *grpc.Server {
	server := grpc.NewServer(options...)
	healthgrpc.RegisterHealthServer(server, health.NewServer())
	return server
}

// retryingClient has retryPolicy, and is connected to a limited server.
type retryingClient struct {
	*testing.T
	health healthgrpc.HealthClient
}

// withRetryingClient runs a test against one of the limitedServers.
func withRetryingClient(t *testing.T, server, limits string, test func(retryingClient)) {
	t.Run(server, func(t *testing.T) {
		sim.Run(t, func(c *sim.Cluster) {
			listener := bufconn.Listen(1 << 20)
			limitedServers[server](c.T, listener, c.StartAlone().Node, bucket.MustRule("api", limits))
			conn, err := grpc.NewClient("passthrough:///memory",
				grpc.WithDefaultServiceConfig(retryPolicy),
				grpc.WithTransportCredentials(insecure.NewCredentials()),
				grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
			if err != nil {
				c.Fatal(err)
			}
			defer conn.Close()
			test(retryingClient{c.T, healthgrpc.NewHealthClient(conn)})
		})
	})
}

// call returns the code of a call, and the time of all its attempts. A timeout of 0 means none.
func (c retryingClient) call(timeout time.Duration) (codes.Code, time.Duration) {
	ctx, began := c.Context(), time.Now()
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	_, err := c.health.Check(ctx, &healthgrpc.HealthCheckRequest{})
	return status.Code(err), time.Since(began)
}

// callInParallel lets some workers share the calls, and returns how many have failed.
func (c retryingClient) callInParallel(workers int, calls int64) int64 {
	var started, failed atomic.Int64
	var running sync.WaitGroup
	for range workers {
		running.Go(func() {
			for started.Add(1) <= calls {
				if code, _ := c.call(0); code != codes.OK {
					failed.Add(1)
				}
			}
		})
	}
	running.Wait()
	return failed.Load()
}

// Parallel calls exceed a limit whose next token is near. The client's backoff gets all of them through,
// and earns no penalty.
func TestParallelCallsPassWithRetries(t *testing.T) {
	for name, tt := range map[string]struct {
		limits  string
		workers int
		calls   int64
	}{
		"workers":      {"100/second", 8, 1000},
		"all at once":  {"100/second", 200, 200},
		"no burst":     {"20/second burst 1", 10, 10},
		"a minute":     {"1000/minute", 1100, 1100},
		"a penalty":    {"100/second; penalty 300/hour fixed", 200, 200},
		"a slow limit": {"2/second burst 5", 12, 12},
	} {
		t.Run(name, func(t *testing.T) {
			for server := range limitedServers {
				withRetryingClient(t, server, tt.limits, func(c retryingClient) {
					if failed := c.callInParallel(tt.workers, tt.calls); failed > 0 {
						c.Errorf("%d of %d calls have failed, want 0", failed, tt.calls)
					}
					time.Sleep(time.Second)
					if code, took := c.call(0); code != codes.OK || took > 0 {
						c.Errorf("a second later, call() = %v after %v, want OK at once", code, took)
					}
				})
			}
		})
	}
}

// A call meets a used-up limit. It waits for up to a minute, and otherwise fails without a retry.
func TestCallWaitsForAMinuteAtMost(t *testing.T) {
	const exhausted = codes.ResourceExhausted
	both := []string{"grpcmw", "httpmw"}
	for name, tt := range map[string]struct {
		servers []string
		limits  string
		timeout time.Duration
		code    codes.Code
		took    time.Duration
	}{
		"a second":                {both, "1/second", 0, codes.OK, time.Second},
		"the sixth call":          {both, "5/minute", 0, codes.OK, 12 * time.Second},
		"within the deadline":     {both, "5/minute", 13 * time.Second, codes.OK, 12 * time.Second},
		"a minute":                {both, "1/minute", 0, codes.OK, time.Minute},
		"over a minute":           {both, "1 per 61s", 0, exhausted, 0},
		"a quota":                 {both, "1/day calendar", 0, exhausted, 0},
		"a quota with a deadline": {both, "1/month calendar", 30 * time.Second, exhausted, 0},
		"for ever":                {both, "0/minute", 0, exhausted, 0},
		// httpmw doesn't read the deadline.
		"beyond the deadline": {[]string{"grpcmw"}, "5/minute", 11 * time.Second, exhausted, 0},
		"a wait of a second":  {[]string{"grpcmw"}, "1/second", 900 * time.Millisecond, exhausted, 0},
	} {
		t.Run(name, func(t *testing.T) {
			for _, server := range tt.servers {
				withRetryingClient(t, server, tt.limits, func(c retryingClient) {
					c.callInParallel(1, bucket.MustRule("api", tt.limits).Capacity())
					if code, took := c.call(tt.timeout); code != tt.code || took != tt.took {
						c.Errorf("call() = %v after %v, want %v after %v", code, took, tt.code, tt.took)
					}
				})
			}
		})
	}
}
