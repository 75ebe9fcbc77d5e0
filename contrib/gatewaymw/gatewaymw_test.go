package gatewaymw_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthgrpc "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/gatewaymw"
	"github.com/shoal-dev/shoal/grpcmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// startGateway returns a gateway to a server that allows each client two calls. It has the routes
// /healthz, which an option adds, and /check, which does what generated code does.
func startGateway(t *testing.T, options ...runtime.ServeMuxOption) *runtime.ServeMux {
	node := setup.Node(t, cluster.Config{})
	byAddress := grpcmw.ClientIP(netip.MustParsePrefix("127.0.0.1/32"), netip.MustParsePrefix("192.0.2.1/32"))
	server := grpc.NewServer(grpc.UnaryInterceptor(grpcmw.New(node, byAddress, grpcmw.Log(setup.Log(t))).Rule("api", "2/hour").Unary()))
	healthgrpc.RegisterHealthServer(server, health.NewServer())
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	setup.Must(t, err)
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	conn, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	setup.Must(t, err)
	t.Cleanup(func() { conn.Close() })

	client := healthgrpc.NewHealthClient(conn)
	mux := gatewaymw.NewServeMux(append([]runtime.ServeMuxOption{runtime.WithHealthzEndpoint(client)}, options...)...)
	setup.Must(t, mux.HandlePath("GET", "/check", func(w http.ResponseWriter, r *http.Request, _ map[string]string) {
		ctx, err := runtime.AnnotateContext(r.Context(), mux, r, healthgrpc.Health_Check_FullMethodName)
		setup.Must(t, err)
		var md runtime.ServerMetadata
		response, err := client.Check(ctx, &healthgrpc.HealthCheckRequest{Service: r.FormValue("service")}, grpc.Header(&md.HeaderMD), grpc.Trailer(&md.TrailerMD))
		ctx = runtime.NewServerMetadataContext(ctx, md)
		if err != nil {
			runtime.HTTPError(ctx, mux, new(runtime.JSONPb), w, r, err)
			return
		}
		runtime.ForwardResponseMessage(ctx, mux, new(runtime.JSONPb), w, r, response, mux.GetForwardResponseOptions()...)
	}))
	return mux
}

// get sends a request from the proxy 192.0.2.1.
func get(h http.Handler, target string, forwardedFor ...string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest("GET", target, nil)
	r.Header["X-Forwarded-For"] = forwardedFor
	h.ServeHTTP(w, r)
	return w
}

// Whatever byte a client puts into the header, it gets 400 or is counted under its own address.
func TestNoByteHidesTheAddress(t *testing.T) {
	gateway := startGateway(t)
	get(gateway, "/check", "203.0.113.7")
	get(gateway, "/check", "203.0.113.7")
	for b := range 256 {
		own, want := string([]byte{'a', byte(b), 'z'}), http.StatusTooManyRequests
		if b < 0x20 || b > 0x7e {
			want = http.StatusBadRequest
		}
		for _, lines := range [][]string{{own + ", 203.0.113.7"}, {own, "203.0.113.7"}, {"198.51.100.1", own + ", 203.0.113.7"}} {
			if got := get(gateway, "/check", lines...).Code; got != want {
				t.Fatalf("GET /check with %q = %d, want %d", lines, got, want)
			}
		}
	}
}

// A gateway in the server's process often connects over bufconn. TrustUnix doesn't help then, and the
// other tests show the remedy that does.
func TestWarningOverBufconn(t *testing.T) {
	for _, trustUnix := range []bool{false, true} {
		node := setup.Node(t, cluster.Config{})
		byAddress, err := grpcmw.NewAddress(grpcmw.AddressConfig{TrustUnix: trustUnix})
		setup.Must(t, err)
		var log strings.Builder
		limits := grpcmw.New(node, byAddress, grpcmw.Log(slog.New(slog.NewTextHandler(&log, nil)))).Rule("api", "2/hour")
		listener, server := bufconn.Listen(1<<16), grpc.NewServer(grpc.UnaryInterceptor(limits.Unary()), grpc.WaitForHandlers(true))
		healthgrpc.RegisterHealthServer(server, health.NewServer())
		go server.Serve(listener)
		conn, err := grpc.NewClient("passthrough:///memory", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
		setup.Must(t, err)
		defer conn.Close()

		code := get(gatewaymw.NewServeMux(runtime.WithHealthzEndpoint(healthgrpc.NewHealthClient(conn))), "/healthz", "203.0.113.7").Code
		server.Stop()
		if got := log.String(); code != 400 || !strings.Contains(got, "bufconn, listen on 127.0.0.1") || strings.Contains(got, "TrustUnix") {
			t.Errorf("TrustUnix %t: GET /healthz = %d with the log %q, want 400 and the advice to use TCP", trustUnix, code, got)
		}
	}
}

func TestGuardCoversTheRouteOfAnOption(t *testing.T) {
	gateway := startGateway(t)
	if honest, odd := get(gateway, "/healthz", "203.0.113.7").Code, get(gateway, "/healthz", "é").Code; honest != 200 || odd != 400 {
		t.Errorf("GET /healthz = %d, and %d with an invalid header; want 200 and 400", honest, odd)
	}
}

// summary returns the status, and the number of lines of RateLimit, RateLimit-Policy and Retry-After.
func summary(w *httptest.ResponseRecorder) string {
	h := w.Result().Header
	return fmt.Sprint(w.Code, len(h.Values("RateLimit")), len(h.Values("RateLimit-Policy")), len(h.Values("Retry-After")))
}

func TestHeaders(t *testing.T) {
	gateway := startGateway(t)
	for _, tt := range []struct{ target, want string }{
		{"/check", "200 1 1 0"},
		{"/check?service=unknown", "404 1 1 0"},
		{"/check", "429 1 1 1"},
		{"/no-route", "404 0 0 0"},
	} {
		if got := summary(get(gateway, tt.target, "203.0.113.7")); got != tt.want {
			t.Errorf("GET %s = %s, want %s", tt.target, got, tt.want)
		}
	}
}

func TestHeadersAreSentOnceIfAResponseFails(t *testing.T) {
	fail := func(context.Context, http.ResponseWriter, proto.Message) error { return io.ErrUnexpectedEOF }
	gateway := startGateway(t, runtime.WithForwardResponseOption(fail))
	if got := summary(get(gateway, "/check", "203.0.113.7")); got != "500 1 1 0" {
		t.Errorf("GET /check = %s, want 500 1 1 0", got)
	}
}

func TestOwnOptionsKeepTheirEffect(t *testing.T) {
	onError := func(_ context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, _ *http.Request, err error) {
		http.Error(w, status.Code(err).String(), http.StatusTeapot)
	}
	annotated := 0
	gateway := startGateway(t, runtime.WithErrorHandler(onError), runtime.WithMetadata(func(context.Context, *http.Request) metadata.MD {
		annotated++
		return nil
	}))
	for _, tt := range []struct{ target, client, want string }{
		{"/check?service=unknown", "203.0.113.7", "418 1 1 0 NotFound"},
		{"/check?service=unknown", "203.0.113.7", "418 1 1 0 NotFound"},
		{"/check", "203.0.113.7", "418 1 1 1 ResourceExhausted"},
		{"/check", "é", "418 0 0 0 InvalidArgument"},
		{"/no-route", "203.0.113.7", "418 0 0 0 NotFound"},
	} {
		w := get(gateway, tt.target, tt.client)
		if got := summary(w) + " " + strings.TrimSpace(w.Body.String()); got != tt.want {
			t.Errorf("GET %s from %s = %s, want %s", tt.target, tt.client, got, tt.want)
		}
	}
	if annotated != 3 {
		t.Errorf("the annotator has run %d times, want 3", annotated)
	}
}
