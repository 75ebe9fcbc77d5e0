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

// The bounds on one request are so high that Envoy's clients can't reach them. A client that could exceed a
// bound would evade its limit, because by default Envoy lets a request pass after an error. A client can't
// add descriptors, because Envoy's configuration determines their number. It can only lengthen the headers
// that Envoy copies into them, and maxRequestSize is over eight times Envoy's 60 KiB limit on headers.
const (
	maxDescriptors = 1024
	maxEntries     = 4096 // total across all descriptors of a request
	maxRequestSize = 512 << 10
	maxHeaderSize  = 16 << 10

	maxCalls              = 1024     // concurrent calls per server; Envoy's default for an upstream
	maxPendingDescriptors = 16 << 10 // descriptors in progress per Service

	handshakeTimeout = 10 * time.Second
	callTimeout      = 15 * time.Second // longer than a node's maximum RequestTimeout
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
		// Count and time calls in a tap handle, which runs as soon as the headers arrive. An
		// interceptor would miss calls that never finish sending their request.
		grpc.InTapHandle(func(ctx context.Context, _ *tap.Info) (context.Context, error) {
			if !calls.tryAcquire(1) {
				return ctx, status.Errorf(codes.ResourceExhausted, "envoyrls: %d calls are running; add replicas", maxCalls)
			}
			ctx, cancel := context.WithTimeout(ctx, callTimeout)
			context.AfterFunc(ctx, func() {
				cancel()
				calls.release(1)
			})
			return ctx, nil
		}),
	}
}

// A budget is a non-blocking semaphore that bounds the work in progress.
type budget struct {
	limit int64
	used  atomic.Int64
}

// tryAcquire reserves n units if they fit within the limit, and reports whether it did.
func (b *budget) tryAcquire(n int) bool {
	if b.used.Add(int64(n)) > b.limit {
		b.release(n)
		return false
	}
	return true
}

func (b *budget) release(n int) { b.used.Add(-int64(n)) }
