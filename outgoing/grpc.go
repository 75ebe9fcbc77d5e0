package outgoing

import (
	"context"
	"sync"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-dev/shoal/bucket"
)

// Interceptor has interceptors for gRPC clients that start each call at its turn:
//
//	limit := &outgoing.Interceptor{Limiter: node, Rule: rule}
//	conn, err := grpc.NewClient(target,
//		grpc.WithChainUnaryInterceptor(limit.Unary()),
//		grpc.WithChainStreamInterceptor(limit.Stream()))
//
// A call without a turn fails with DEADLINE_EXCEEDED, CANCELLED or RESOURCE_EXHAUSTED. An Interceptor
// is safe for concurrent use. The fields must not change after the first call.
type Interceptor struct {
	Limiter Limiter      // a *cluster.Node
	Rule    *bucket.Rule // such as bucket.MustRule("provider", "20/second burst 1")
	// Key returns the key under which a call is counted. method is the full method,
	// "/package.Service/Method". Default: the target of the connection.
	Key func(ctx context.Context, method string) string
	// Cost returns the cost of a call in tokens, at least 0. request is nil for a stream. Default: 1.
	Cost func(ctx context.Context, method string, request any) int64
	// MaxPause is the longest pause. After a longer RetryInfo the calls start again earlier.
	// Default: an hour.
	MaxPause time.Duration
	// MaxTries is the largest number of times that a call is sent. Default: 5.
	MaxTries int

	pauses sync.Map // see turns
}

// Unary returns the interceptor for unary calls.
func (i *Interceptor) Unary() grpc.UnaryClientInterceptor {
	return func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		turns := i.turns(ctx, method, request, conn)
		for {
			if err := turns.wait(ctx); err != nil {
				return err
			}
			err := invoke(ctx, method, request, reply, conn, opts...)
			if !turns.pause(ctx, retryInfo(err), status.Code(err).String()) {
				return err
			}
		}
	}
}

func (i *Interceptor) turns(ctx context.Context, method string, request any, conn *grpc.ClientConn) *turns {
	turns := &turns{limiter: i.Limiter, pauses: &i.pauses, rule: i.Rule, tokens: 1, maxPause: i.MaxPause, maxTries: i.MaxTries}
	if i.Key != nil {
		turns.key = i.Key(ctx, method)
	} else {
		turns.key = conn.Target()
	}
	if i.Cost != nil {
		turns.tokens = i.Cost(ctx, method, request)
	}
	return turns
}

// retryInfo returns the time for which the status of a call asks to pause, or 0.
func retryInfo(err error) time.Duration {
	s := status.Convert(err)
	if s.Code() != codes.ResourceExhausted && s.Code() != codes.Unavailable {
		return 0
	}
	for _, detail := range s.Details() {
		if info, ok := detail.(*errdetails.RetryInfo); ok {
			return info.GetRetryDelay().AsDuration()
		}
	}
	return 0
}
