package envoyrls_test

import (
	"bytes"
	"context"
	"math"
	"net"
	"slices"
	"strings"
	"testing"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/shoal-dev/shoal/contrib/envoyrls"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// serve returns a function that asks the service over gRPC. Like Envoy, it sends bytes that aren't
// UTF-8: it replaces each "¿?" of a request by three such bytes.
func serve(t *testing.T, s *envoyrls.Service, options ...grpc.ServerOption) func(*rls.RateLimitRequest) string {
	conn := dial(t, listen(t, s, options...))
	return func(r *rls.RateLimitRequest) string {
		encoded, err := proto.Marshal(r)
		setup.Must(t, err)
		raw, response := &emptypb.Empty{}, &rls.RateLimitResponse{}
		raw.ProtoReflect().SetUnknown(bytes.ReplaceAll(encoded, []byte("¿?"), []byte("\xff\xfe\xc0")))
		return text(response, conn.Invoke(t.Context(), rls.RateLimitService_ShouldRateLimit_FullMethodName, raw, response))
	}
}

func listen(t *testing.T, s *envoyrls.Service, options ...grpc.ServerOption) *bufconn.Listener {
	listener, server := bufconn.Listen(1<<16), grpc.NewServer(append(envoyrls.ServerOptions(), options...)...)
	envoyrls.Register(server, s)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	return listener
}

func dial(t *testing.T, listener *bufconn.Listener) *grpc.ClientConn {
	conn, err := grpc.NewClient("passthrough:///shoal", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
	setup.Must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// Whatever stands beside an address that is over its limit, the request is denied.
func TestNoDescriptorTurnsADenialIntoAnError(t *testing.T) {
	source := ruleSource(t, "rules: {d/address: 0/day, d/user: 2/day}")
	ask := serve(t, service(t, newNode(t), source, envoyrls.Options{Metadata: true, Headers: httpmw.SetHeaders}))
	override := func(d *common.RateLimitDescriptor) { d.Limit = &common.RateLimitDescriptor_RateLimitOverride{Unit: 1} }
	for name, c := range map[string]struct {
		descriptors string
		change      func(*common.RateLimitDescriptor)
	}{
		"a value that isn't UTF-8":  {descriptors: "user=¿?"},
		"a key that isn't UTF-8":    {descriptors: "¿?=1"},
		"both, with an override":    {"¿?=¿?", override},
		"a long value":              {descriptors: "user=" + strings.Repeat("x", 1<<16)},
		"a long key in an override": {strings.Repeat("é", 1<<10) + "=1", override},
		"an empty key":              {descriptors: "=1"},
		"no entries":                {descriptors: ""},
		"many entries":              {descriptors: strings.Repeat("user=1 ", 200)},
		"many descriptors":          {descriptors: strings.Repeat("user=1,", 600) + "user=1"},
		"the largest cost":          {"user=2", func(d *common.RateLimitDescriptor) { d.HitsAddend = wrapperspb.UInt64(math.MaxUint64) }},
		"the largest refund": {"user=2", func(d *common.RateLimitDescriptor) {
			d.HitsAddend, d.IsNegativeHits = wrapperspb.UInt64(1<<63), true
		}},
		"an unknown unit": {"user=3", func(d *common.RateLimitDescriptor) { d.Limit = &common.RateLimitDescriptor_RateLimitOverride{Unit: 99} }},
	} {
		r := request("d", c.descriptors+", address=1")
		if c.change != nil {
			c.change(r.Descriptors[0])
		}
		if got := ask(r); !strings.HasPrefix(got, "OVER_LIMIT:") {
			t.Errorf("%s: ask() = %.200s, want OVER_LIMIT", name, got)
		}
	}
}

// A value that isn't UTF-8 has its own bucket, and interceptors see the request.
func TestValuesAreBytes(t *testing.T) {
	var seen []string
	watch := func(ctx context.Context, r any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		seen = append(seen, r.(*rls.RateLimitRequest).Descriptors[0].Entries[0].Value)
		return next(ctx, r)
	}
	ask := serve(t, service(t, newNode(t), ruleSource(t, "rules: {d/user: 1/day}"), envoyrls.Options{}), grpc.UnaryInterceptor(watch))
	got := []string{ask(request("d", "user=¿?")), ask(request("d", "user=\uFFFD")), ask(request("d", "user=¿?"))}
	if !slices.Equal(got, []string{"OK: OK 0", "OK: OK 0", denied}) || seen[0] != "\xff\xfe\xc0" {
		t.Errorf("responses = %q for values %q, want OK, OK and a denial, with the invalid UTF-8 intact", got, seen)
	}
}
