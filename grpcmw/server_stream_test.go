package grpcmw_test

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	healthgrpc "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/shoal-dev/shoal/grpcmw"
)

// watcher starts a server with the interceptors. It returns a function that opens a server stream whose
// request has the field "service", and reads the first response.
func watcher(t *testing.T, interceptors ...grpc.StreamServerInterceptor) func(service string, timeout time.Duration) (metadata.MD, error) {
	register := func(s *grpc.Server) { healthgrpc.RegisterHealthServer(s, health.NewServer()) }
	client := healthgrpc.NewHealthClient(start(t, register, []grpc.ServerOption{grpc.ChainStreamInterceptor(interceptors...)}))
	return func(service string, timeout time.Duration) (trailer metadata.MD, err error) {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		stream, err := client.Watch(ctx, &healthgrpc.HealthCheckRequest{Service: service})
		if err != nil {
			return nil, err
		}
		if _, err := stream.Recv(); err != nil {
			return stream.Trailer(), err
		}
		return nil, nil
	}
}

// As docs/grpc.md says, a rule by RequestField needs PerMessage, and other rules charge for a stream whose
// message it denies.
func TestRequestFieldOfAServerStream(t *testing.T) {
	limits := grpcmw.New(newNode(t), grpcmw.RequestField("service"), grpcmw.Log(slog.New(slog.DiscardHandler)))
	_, err := watcher(t, limits.Rule("without", "1/hour").Stream())("shop", time.Minute)
	checkCode(t, err, codes.InvalidArgument)

	watch := watcher(t, limits.Rule("all", "3/hour", everybody).Rule("service", "1/hour", grpcmw.PerMessage()).Stream())
	for _, x := range []struct{ service, deniedBy, limit string }{
		{"shop", "", ""}, {"shop", "service", "1 per 1 hour"}, {"blog", "", ""}, {"wiki", "all", "3 per 1 hour"},
	} {
		if _, err := watch(x.service, time.Minute); x.deniedBy == "" {
			checkCode(t, err, codes.OK)
		} else {
			checkDenial(t, err, x.deniedBy, x.limit)
		}
	}
}

type streamWithContext struct {
	grpc.ServerStream
	ctx context.Context
}

func (s streamWithContext) Context() context.Context { return s.ctx }

// The pushback for a stream or its message depends on the client's deadline, and not on the server's.
func TestPushbackOfAStreamBehindATimeout(t *testing.T) {
	timeout := func(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
		ctx, cancel := context.WithTimeout(stream.Context(), time.Second)
		defer cancel()
		return handler(server, streamWithContext{stream, ctx})
	}
	for _, opts := range [][]grpcmw.Option{nil, {grpcmw.PerMessage()}} {
		synctest.Test(t, func(t *testing.T) {
			watch := watcher(t, timeout, grpcmw.New(newNode(t), everybody).Rule("api", "1 per 6s", opts...).Stream())
			_, _ = watch("", time.Minute)
			for deadline, want := range map[time.Duration]string{30 * time.Second: "6000", 5 * time.Second: "-1"} {
				if trailer, _ := watch("", deadline); valueOf(trailer, "grpc-retry-pushback-ms") != want {
					t.Errorf("with a deadline of %v, the trailer is %v; want a pushback of %s", deadline, trailer, want)
				}
			}
		})
	}
}
