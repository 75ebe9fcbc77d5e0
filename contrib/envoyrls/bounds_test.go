package envoyrls_test

import (
	"bytes"
	"context"
	"io"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/shoal-dev/shoal/contrib/envoyrls"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

const method = rls.RateLimitService_ShouldRateLimit_FullMethodName

// repeat returns an encoded field n times.
func repeat(n int, field protowire.Number, content []byte) []byte {
	return bytes.Repeat(protowire.AppendBytes(protowire.AppendTag(nil, field, protowire.BytesType), content), n)
}

func TestEnvoyRequestsAreBounded(t *testing.T) {
	conn := dial(t, listen(t, service(t, newNode(t), config(t, simple), envoyrls.Options{})))
	for name, tt := range map[string]struct {
		descriptors []byte
		want        codes.Code
	}{
		"4 MB of empty descriptors":   {repeat(2_000_000, 2, nil), codes.ResourceExhausted},
		"500 kB of empty descriptors": {repeat(250_000, 2, nil), codes.InvalidArgument},
		"1,025 descriptors":           {repeat(1025, 2, nil), codes.InvalidArgument},
		"the most of both":            {repeat(1024, 2, repeat(4, 1, nil)), codes.OK},
		"entries in one descriptor":   {repeat(1, 2, repeat(250_000, 1, nil)), codes.InvalidArgument},
		"entries in many descriptors": {repeat(17, 2, repeat(241, 1, nil)), codes.InvalidArgument},
		"keys in one entry":           {repeat(1, 2, repeat(1, 1, repeat(250_000, 1, nil))), codes.OK},
		"an override with long keys":  {repeat(1, 2, append(repeat(4096, 1, repeat(1, 1, make([]byte, 100))), repeat(1, 2, []byte{8, 1, 16, 1})...)), codes.OK},
	} {
		raw := &emptypb.Empty{}
		raw.ProtoReflect().SetUnknown(append(repeat(1, 1, []byte("d")), tt.descriptors...))
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := conn.Invoke(t.Context(), method, raw, &rls.RateLimitResponse{})
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; status.Code(err) != tt.want || allocated > 16<<20 {
			t.Errorf("%s: Invoke() = %v and allocated %d MiB, want %v and at most 16 MiB", name, err, allocated>>20, tt.want)
		}
	}
	ctx := metadata.AppendToOutgoingContext(t.Context(), "a", strings.Repeat("x", 17<<10))
	if err := conn.Invoke(ctx, method, request("d", "a=1"), &rls.RateLimitResponse{}); err == nil {
		t.Error("long headers are accepted")
	}
}

// Calls whose requests never arrive count, on all connections together, and end.
func TestEnvoyCallsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		listener := listen(t, service(t, newNode(t), config(t, simple), envoyrls.Options{}))
		slow, other := dial(t, listener), dial(t, listener)
		ask := func() error { return other.Invoke(t.Context(), method, request("d", "a=1"), &rls.RateLimitResponse{}) }
		for range 1100 { // a call that has ended doesn't count
			setup.Must(t, ask())
			synctest.Wait()
		}
		var last grpc.ClientStream
		for range 1024 {
			var err error
			last, err = slow.NewStream(t.Context(), &grpc.StreamDesc{ClientStreams: true}, method)
			setup.Must(t, err)
		}
		synctest.Wait()
		if err := ask(); status.Code(err) != codes.ResourceExhausted {
			t.Errorf("ask() at the bound on calls = %v, want ResourceExhausted", err)
		}
		began := time.Now()
		if err := last.RecvMsg(&rls.RateLimitResponse{}); status.Code(err) != codes.DeadlineExceeded || time.Since(began) != 15*time.Second {
			t.Errorf("RecvMsg() on a slow call = %v after %v, want DeadlineExceeded after 15s", err, time.Since(began))
		}
		synctest.Wait()
		setup.Must(t, ask())
	})
}

func TestSilentEnvoyConnectionsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		listener, began := listen(t, service(t, newNode(t), config(t, simple), envoyrls.Options{})), time.Now()
		silent, err := listener.Dial()
		setup.Must(t, err)
		_, _ = io.Copy(io.Discard, silent)
		if time.Since(began) != 10*time.Second {
			t.Errorf("a connection without a handshake was closed after %v, want 10s", time.Since(began))
		}
		idle := dial(t, listener)
		setup.Must(t, idle.Invoke(t.Context(), method, request("d", "a=1"), &rls.RateLimitResponse{}))
		time.Sleep(6 * time.Minute)
		if idle.GetState() == connectivity.Ready {
			t.Error("the connection is still ready after 6 idle minutes, want closed")
		}
	})
}

// The refunds of a request go on after Envoy has its answer, and count until they end.
func TestPendingDescriptorsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := config(t, "{domain: d, descriptors: [{key: a, rate_limit: {unit: day, requests_per_unit: 1}}, {key: b, rate_limit: {unit: day, requests_per_unit: 100}}]}")
		s := service(t, slowRefunds{newNode(t)}, source, envoyrls.Options{RefundDenied: true})
		r := request("d", "a=1, b=1"+strings.Repeat(",", 1022))
		r.Descriptors[0].HitsAddend = wrapperspb.UInt64(2)
		ask := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
			defer cancel()
			_, err := s.ShouldRateLimit(ctx, r)
			return err
		}
		for range 16 {
			setup.Must(t, ask())
		}
		if err := ask(); status.Code(err) != codes.ResourceExhausted {
			t.Errorf("ask() at the bound on descriptors = %v, want ResourceExhausted", err)
		}
		time.Sleep(time.Second)
		setup.Must(t, ask())
		time.Sleep(time.Second)
	})
}
