package envoyrls

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"
)

// After a refusal Envoy lets the request pass, by default. So the bounds of one request are above
// what a client of Envoy can cause: the configuration decides the number of descriptors, and
// headers have 60 KiB, which fit eight times.
const (
	maxDescriptors = 1024
	maxEntries     = 4096 // in all descriptors of a request
	maxRequestSize = 512 << 10
	maxHeaderSize  = 16 << 10

	maxCalls   = 1024     // of a server; as many as an Envoy sends to a cluster at once, by default
	maxPending = 16 << 10 // descriptors that a Service works on

	handshakeTimeout = 10 * time.Second
	callTimeout      = 15 * time.Second // above the largest RequestTimeout of a node
	idleTimeout      = 5 * time.Minute
)

// ServerOptions returns the options for one gRPC server that serves nothing else. The server then
// runs at most 1,024 calls, each for at most 15 s, with 16 KiB of headers and a request of 512 KiB.
// Further calls get ResourceExhausted. It closes a connection that has had no call for 5 minutes.
// To limit the number of connections, use a listener that does so.
func ServerOptions() []grpc.ServerOption {
	calls := &budget{limit: maxCalls}
	return []grpc.ServerOption{
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: idleTimeout}),
		grpc.MaxHeaderListSize(maxHeaderSize),
		grpc.MaxRecvMsgSize(maxRequestSize),
		grpc.MaxConcurrentStreams(maxCalls),
		// An interceptor would run only when the whole request has arrived.
		grpc.InTapHandle(func(ctx context.Context, _ *tap.Info) (context.Context, error) {
			if !calls.take(1) {
				return ctx, status.Errorf(codes.ResourceExhausted, "envoyrls: %d calls are running; add replicas", maxCalls)
			}
			ctx, cancel := context.WithTimeout(ctx, callTimeout)
			context.AfterFunc(ctx, func() {
				cancel()
				calls.giveBack(1)
			})
			return ctx, nil
		}),
	}
}

// budget counts work that is under way.
type budget struct {
	limit int64
	used  atomic.Int64
}

// take counts n more, and reports whether they fit.
func (b *budget) take(n int) bool {
	if b.used.Add(int64(n)) > b.limit {
		b.giveBack(n)
		return false
	}
	return true
}

func (b *budget) giveBack(n int) { b.used.Add(-int64(n)) }
