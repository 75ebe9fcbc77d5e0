package grpcmw_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	testgrpc "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/grpcmw"
	"github.com/shoal-dev/shoal/httpmw"
)

// A limit on failed logins keeps the charge unless it has seen a good end.
func TestUnseenOutcomesStayCharged(t *testing.T) {
	for name, x := range map[string]struct {
		handler func(context.Context) error
		charged bool
	}{
		"a success":                         {func(context.Context) error { return nil }, false},
		"another status":                    {func(context.Context) error { return newStatus(codes.NotFound) }, false},
		"an error for an outer interceptor": {func(context.Context) error { return errors.New("wrong password") }, true},
		"a panic":                           {func(context.Context) error { panic("wrong password") }, true},
		"a deadline that is too near":       {func(context.Context) error { return newStatus(codes.DeadlineExceeded) }, true},
		"a canceled call":                   {func(context.Context) error { return newStatus(codes.Canceled) }, true},
		"any error after the deadline":      {func(ctx context.Context) error { <-ctx.Done(); return newStatus(codes.Internal) }, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			node, rule := newNode(t), bucket.MustRule("login", "5/hour fixed")
			limits := newLimit(node, rule, everybody, grpcmw.OnlyStatus(codes.Unauthenticated), grpcmw.Log(slog.New(slog.DiscardHandler)))
			c := serve(t, limits, service{unary: x.handler, duplex: func(s testgrpc.TestService_FullDuplexCallServer) error { return x.handler(s.Context()) }})
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if _, err := c.FullDuplexCall(ctx); err != nil {
				t.Fatal(err)
			}
			call(ctx, c)
			time.Sleep(2 * time.Second)
			want := map[bool]int64{true: 3, false: 5}[x.charged]
			if d, err := node.Peek(t.Context(), rule, "everybody", 0); err != nil || d.Remaining != want {
				t.Errorf("%s: %d tokens are left, want %d; %v", name, d.Remaining, want, err)
			}
		})
	}
}

// Each case makes one call under a limit of 100 tokens.
func TestFinalCharge(t *testing.T) {
	fails := service{
		unary: func(ctx context.Context) error {
			grpcmw.SetCost(ctx, 30)
			return newStatus(codes.Internal)
		},
		duplex: func(s testgrpc.TestService_FullDuplexCallServer) error { _, err := s.Recv(); return err },
	}
	for name, x := range map[string]struct {
		options  []grpcmw.Option
		isStream bool // whose message is denied
		charged  int64
	}{
		"a cost with Wait":             {[]grpcmw.Option{grpcmw.Cost(7), grpcmw.Wait()}, false, 7},
		"SetCost before an error":      {[]grpcmw.Option{grpcmw.CostByHandler(), grpcmw.LookFirst()}, false, 30},
		"a stream of a denied message": {nil, true, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			node, rule := newNode(t), bucket.MustRule("api", "100/hour fixed")
			c := serve(t, newLimit(node, rule, everybody, x.options...).Limit("messages", "0/hour", grpcmw.PerMessage(), grpcmw.Only("/grpc.testing.TestService/FullDuplexCall")), fails)
			if x.isStream {
				_, err := duplexOnce(t, c)
				checkCode(t, err, codes.ResourceExhausted)
			} else {
				call(t.Context(), c)
			}
			if d, err := node.Peek(t.Context(), rule, "everybody", 0); err != nil || d.Remaining != 100-x.charged {
				t.Errorf("%s: %d tokens are left; %v", name, d.Remaining, err)
			}
		})
	}
}

// duplexOnce sends one message, and waits for the answer.
func duplexOnce(t *testing.T, c testgrpc.TestServiceClient) (*testgrpc.StreamingOutputCallResponse, error) {
	stream, err := c.FullDuplexCall(t.Context())
	if err != nil {
		return nil, err
	}
	_ = stream.Send(&testgrpc.StreamingOutputCallRequest{}) // Recv has the error
	return stream.Recv()
}

// Except exempts no method whose name only begins with the given one.
func TestExceptNeedsTheWholeName(t *testing.T) {
	const method = "/grpc.testing.TestService/UnaryCall"
	limits := grpcmw.New(newNode(t), everybody).Limit("none", "0/hour", grpcmw.Except(method))
	checkCode(t, intercept(t.Context(), limits, method+"s"), codes.ResourceExhausted)
}

// Calls without the field don't share the bucket of the value 0.
func TestRequestFieldThatIsMissing(t *testing.T) {
	for _, request := range []any{&testgrpc.SimpleRequest{}, &testgrpc.Empty{}, nil} {
		if key, err := grpcmw.RequestField("response_size").Key(&grpcmw.Call{Context: t.Context(), Request: request}); !errors.Is(err, grpcmw.ErrNoKey) {
			t.Errorf("%T: %q, %v", request, key, err)
		}
	}
}

type userKey struct{}

// A client has the same key over HTTP and over gRPC, so one rule can count both.
func TestKeysEqualThoseOfHTTP(t *testing.T) {
	cfg := grpcmw.AddressConfig{TrustUnix: true, Header: "Forwarded", PrefixV4: 24}
	byPrefix, err := grpcmw.NewAddress(cfg)
	if err != nil {
		t.Fatal(err)
	}
	httpByPrefix, err := httpmw.NewAddress(cfg)
	if err != nil {
		t.Fatal(err)
	}
	socket := &net.UnixAddr{Net: "unix", Name: "@"}
	ctx := context.WithValue(t.Context(), userKey{}, 42)
	ctx = context.WithValue(peer.NewContext(ctx, &peer.Peer{Addr: socket}), http.LocalAddrContextKey, socket)
	first := func(s string) string { return s[:1] }
	for _, x := range []struct {
		name, value string
		grpc        grpcmw.Key
		http        httpmw.Key
	}{
		{"Authorization", "bearer eyJh.ann.QR", grpcmw.Bearer(), httpmw.Bearer()},
		{"Authorization", "Basic QW5uOng=", grpcmw.IgnoreCase(grpcmw.BasicUser()), httpmw.IgnoreCase(httpmw.BasicUser())},
		{"Cookie", `a=b; session="s3"`, grpcmw.Cookie("session"), httpmw.Cookie("session")},
		{"X-User", " ann ", grpcmw.Normalize(grpcmw.Metadata("X-User"), first), httpmw.Normalize(httpmw.Header("X-User"), first)},
		{"X-Other", "", grpcmw.ContextValue(userKey{}), httpmw.ContextValue(userKey{})},
		{"Forwarded", "for=203.0.113.7", byPrefix, httpByPrefix},
		{"X-Other", "", grpcmw.RequestField("response_size"), httpmw.Const("7")},
	} {
		c := &grpcmw.Call{Context: metadata.NewIncomingContext(ctx, metadata.Pairs(x.name, x.value)), Request: &testgrpc.SimpleRequest{ResponseSize: 7}}
		got, err := x.grpc.Key(c)
		want, httpErr := x.http.Key((&http.Request{Header: http.Header{x.name: {x.value}}}).WithContext(ctx))
		if got != want || err != nil || httpErr != nil {
			t.Errorf("%s: %s: got %q, %v; over HTTP %q, %v", x.name, x.value, got, err, want, httpErr)
		}
		if inside := byPrefix.In(netip.MustParsePrefix("203.0.113.0/24"))(c); inside != (x.name == "Forwarded") {
			t.Errorf("%s: In is %t", x.name, inside)
		}
	}
}

func TestPerMethod(t *testing.T) {
	limits := grpcmw.New(newNode(t), everybody).Limit("default", "1/hour", grpcmw.PerMethod())
	for _, x := range []struct {
		method string
		code   codes.Code
	}{{"/s/A", codes.OK}, {"/s/B", codes.OK}, {"/s/A", codes.ResourceExhausted}} {
		checkCode(t, intercept(t.Context(), limits, x.method), x.code)
	}
}
