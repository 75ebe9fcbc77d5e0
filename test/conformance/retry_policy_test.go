package conformance

import (
	"context"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthgrpc "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/grpcmw"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/size"
	"github.com/shoal-dev/shoal/outgoing"
	"github.com/shoal-dev/shoal/test/sim"
)

// These tests let a grpc-go client retry by its own policy. Shoal's pushback must not serve it worse
// than the control, a limiter that returns only the status code.

// retryPolicy makes five attempts, with pauses from 1 to 5 s.
const retryPolicy = `{"methodConfig": [{"name": [{}], "retryPolicy": {"maxAttempts": 5, "initialBackoff": "1s",
	"maxBackoff": "5s", "backoffMultiplier": 2, "retryableStatusCodes": ["RESOURCE_EXHAUSTED"]}}]}`

// retrySetup describes a server and its client.
type retrySetup struct {
	limits  string
	earlier grpc.UnaryServerInterceptor         // runs before the limit, except under httpmw; may be nil
	client  func(*cluster.Node) grpc.DialOption // default: retryPolicy
}

func (s retrySetup) rule() *bucket.Rule { return bucket.MustRule("api", s.limits) }

// limitedServer serves gRPC under a rule, until the test ends.
type limitedServer func(*testing.T, net.Listener, *cluster.Node, retrySetup)

var limitedServers = map[string]limitedServer{"control": serveControl, "grpcmw": serveWithGRPCMW, "httpmw": serveWithHTTPMW}

func serveControl(t *testing.T, l net.Listener, node *cluster.Node, s retrySetup) {
	serveWithInterceptor(t, l, s, func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		if d, err := node.Take(ctx, s.rule(), "ann", 1); err != nil || !d.Allowed {
			return nil, status.Error(codes.ResourceExhausted, "denied")
		}
		return handler(ctx, request)
	})
}

func serveWithGRPCMW(t *testing.T, l net.Listener, node *cluster.Node, s retrySetup) {
	serveWithInterceptor(t, l, s, grpcmw.New(node, grpcmw.Const("ann")).With(s.rule()).Unary())
}

func serveWithInterceptor(t *testing.T, l net.Listener, s retrySetup, limit grpc.UnaryServerInterceptor) {
	server := newHealthServer(grpc.UnaryInterceptor(s.earlier), grpc.ChainUnaryInterceptor(limit))
	go server.Serve(l)
	t.Cleanup(server.Stop)
}

func serveWithHTTPMW(t *testing.T, l net.Listener, node *cluster.Node, s retrySetup) {
	server := &http.Server{Handler: httpmw.New(node, httpmw.Const("ann")).With(s.rule()).Wrap(newHealthServer()), Protocols: new(http.Protocols)}
	server.Protocols.SetUnencryptedHTTP2(true)
	go server.Serve(l)
	t.Cleanup(func() { _ = server.Close() })
}

func newHealthServer(options ...grpc.ServerOption) *grpc.Server {
	server := grpc.NewServer(options...)
	healthgrpc.RegisterHealthServer(server, health.NewServer())
	return server
}

// retryingClient is connected to a limited server.
type retryingClient struct {
	*testing.T
	health healthgrpc.HealthClient
}

// withRetryingClient runs a test against one of the limitedServers.
func withRetryingClient(t *testing.T, server string, s retrySetup, test func(retryingClient)) {
	t.Run(server, func(t *testing.T) {
		sim.Run(t, func(c *sim.Cluster) {
			listener, node := bufconn.Listen(1<<20), c.StartAlone().Node
			limitedServers[server](c.T, listener, node, s)
			behavior := grpc.WithDefaultServiceConfig(retryPolicy)
			if s.client != nil {
				behavior = s.client(node)
			}
			conn, err := grpc.NewClient("passthrough:///memory", behavior,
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
func (c retryingClient) callInParallel(workers int, calls int64, timeout time.Duration) int64 {
	var started, failed atomic.Int64
	var running sync.WaitGroup
	for range workers {
		running.Go(func() {
			for started.Add(1) <= calls {
				if code, _ := c.call(timeout); code != codes.OK {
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
	size.Long(t)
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
				withRetryingClient(t, server, retrySetup{limits: tt.limits}, func(c retryingClient) {
					if failed := c.callInParallel(tt.workers, tt.calls, 0); failed > 0 {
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
				withRetryingClient(t, server, retrySetup{limits: tt.limits}, func(c retryingClient) {
					c.callInParallel(1, bucket.MustRule("api", tt.limits).Capacity(), 0)
					if code, took := c.call(tt.timeout); code != tt.code || took != tt.took {
						c.Errorf("call() = %v after %v, want %v after %v", code, took, tt.code, tt.took)
					}
				})
			}
		})
	}
}

// The server limits each attempt to 3 s. That is no reason to forbid a retry after 6 s.
func TestServersTimeoutForbidsNoRetry(t *testing.T) {
	// With this backoff, even the control retries for more than the 12 s that the calls need.
	patient := strings.NewReplacer(`"1s"`, `"2s"`, `"5s"`, `"10s"`).Replace(retryPolicy)
	setup := retrySetup{
		limits: "10/minute",
		client: func(*cluster.Node) grpc.DialOption { return grpc.WithDefaultServiceConfig(patient) },
		earlier: func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
			ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
			defer cancel()
			return handler(ctx, request)
		},
	}
	for _, server := range []string{"control", "grpcmw"} {
		withRetryingClient(t, server, setup, func(c retryingClient) {
			if failed := c.callInParallel(12, 12, 30*time.Second); failed > 0 {
				c.Errorf("%d of 12 calls have failed, want 0", failed)
			}
		})
	}
	withRetryingClient(t, "grpcmw", setup, func(c retryingClient) {
		c.callInParallel(1, 10, 0)
		if code, took := c.call(5 * time.Second); code != codes.ResourceExhausted || took > 0 {
			c.Errorf("with a deadline before the next token, call() = %v after %v, want ResourceExhausted at once", code, took)
		}
	})
}

// A client that has received a header retries nothing, as docs/grpc.md says.
func TestEarlierHeaderEndsTheRetries(t *testing.T) {
	setHeader := func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		_ = grpc.SetHeader(ctx, metadata.Pairs("request-id", "7"))
		return handler(ctx, request)
	}
	for _, server := range []string{"control", "grpcmw"} {
		withRetryingClient(t, server, retrySetup{limits: "1/second", earlier: setHeader}, func(c retryingClient) {
			c.call(0)
			if code, took := c.call(0); code != codes.ResourceExhausted || took > 0 {
				c.Errorf("call() = %v after %v, want ResourceExhausted at once", code, took)
			}
		})
	}
}

// Shoal is at both ends, and the client's rule is far above the provider's quota. The client pauses for
// a minute after each refusal, whichever middleware has sent it.
func TestInterceptorPausesUntilTheProvidersQuotaReturns(t *testing.T) {
	setup := retrySetup{limits: "500/hour fixed", client: func(node *cluster.Node) grpc.DialOption {
		limit := &outgoing.Interceptor{Limiter: node, Rule: bucket.MustRule("provider", "1/second burst 1"), Pause: outgoing.RetryInfo, MaxWait: time.Hour}
		return grpc.WithUnaryInterceptor(limit.Unary())
	}}
	for _, server := range []string{"grpcmw", "httpmw"} {
		withRetryingClient(t, server, setup, func(c retryingClient) {
			results := map[codes.Code]int{}
			for began := time.Now(); time.Since(began) < 65*time.Minute; {
				code, _ := c.call(0)
				results[code]++
			}
			c.Log(results)
			if results[codes.OK] < 790 || results[codes.ResourceExhausted] > 52 {
				c.Errorf("the calls end with %v, want 500 and 5 minutes' worth to pass, and one refusal for each of 52 minutes", results)
			}
		})
	}
}
