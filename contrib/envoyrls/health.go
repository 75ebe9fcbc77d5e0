package envoyrls

import (
	"context"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/shoal-dev/shoal/bucket"
)

// health implements gRPC's health service. It lacks Watch, because ServerOptions ends each stream
// after callTimeout.
type health struct {
	healthpb.UnimplementedHealthServer
	limiter bucket.Limiter
}

// registerHealth registers the health service, unless the server has one.
func registerHealth(server grpc.ServiceRegistrar, limiter bucket.Limiter) {
	if s, ok := server.(*grpc.Server); ok {
		if _, has := s.GetServiceInfo()[healthpb.Health_ServiceDesc.ServiceName]; has {
			return
		}
	}
	healthpb.RegisterHealthServer(server, &health{limiter: limiter})
}

// Check reports whether the node is ready. It accepts the empty service name, the rate limit
// service's full name, and "ratelimit", which envoyproxy/ratelimit uses.
func (h *health) Check(_ context.Context, r *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	switch r.GetService() {
	case "", "ratelimit", rls.RateLimitService_ServiceDesc.ServiceName:
	default:
		return nil, status.Error(codes.NotFound, "envoyrls: unknown service; leave the name empty")
	}
	if node, ok := h.limiter.(interface{ Ready() bool }); ok && !node.Ready() {
		return &healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_NOT_SERVING}, nil
	}
	return &healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_SERVING}, nil
}
