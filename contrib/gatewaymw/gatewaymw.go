// Package gatewaymw sets up [grpc-gateway] in front of a server with the limits of package grpcmw.
//
//	gateway := gatewaymw.NewServeMux() // in place of runtime.NewServeMux
//	err := pb.RegisterShopHandlerFromEndpoint(ctx, gateway, "127.0.0.1:9000", dialOptions)
//
// The limits stay in the gRPC server, so REST and gRPC calls share them. Don't use
// Register…HandlerServer, which skips all interceptors. To count by address, give grpcmw.ClientIP the
// address from which the gateway connects, and the networks of your HTTP proxies.
//
// [grpc-gateway]: https://github.com/grpc-ecosystem/grpc-gateway
package gatewaymw

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// NewServeMux is runtime.NewServeMux with two additions.
//
// On every route, a request gets 400 if its X-Forwarded-For has a byte outside of printable ASCII. gRPC
// doesn't allow such a value in metadata, so the client's address would not reach the server's limits.
//
// Responses get the headers RateLimit, RateLimit-Policy and Retry-After, with the values that grpcmw
// has sent. A denied stream lacks them, because the gateway doesn't read its trailer.
//
// All options keep their effect. When an error handler from runtime.WithErrorHandler runs, the rate
// limit headers are already set. That handler also writes the response for an invalid X-Forwarded-For,
// and gets an error with the code InvalidArgument for it.
func NewServeMux(options ...runtime.ServeMuxOption) *runtime.ServeMux {
	var mux *runtime.ServeMux
	guard := func(next runtime.HandlerFunc) runtime.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request, params map[string]string) {
			if slices.ContainsFunc(r.Header.Values("X-Forwarded-For"), isInvalidMetadata) {
				refuse(mux, w, r)
				return
			}
			next(w, r, params)
		}
	}
	onResponse := func(ctx context.Context, w http.ResponseWriter, _ proto.Message) error {
		copyHeaders(ctx, w.Header())
		return nil
	}
	// The guard must precede the user's options. A route gets only the middlewares that the mux has when
	// the route is added, and an option such as WithHealthzEndpoint adds its route at once.
	first := []runtime.ServeMuxOption{runtime.WithMiddlewares(guard), runtime.WithForwardResponseOption(onResponse)}
	mux = runtime.NewServeMux(append(first, options...)...)
	addHeadersToErrors(mux)
	return mux
}

// isInvalidMetadata reports whether a value has a byte that gRPC doesn't allow in text metadata.
func isInvalidMetadata(value string) bool {
	return strings.ContainsFunc(value, func(r rune) bool { return r < ' ' || r > '~' })
}

// refuse answers a request with an invalid X-Forwarded-For, in the form of the gateway's other errors.
func refuse(mux *runtime.ServeMux, w http.ResponseWriter, r *http.Request) {
	// Older versions of grpc-gateway log an error if the context has no ServerMetadata.
	ctx := runtime.NewServerMetadataContext(r.Context(), runtime.ServerMetadata{})
	_, marshaler := runtime.MarshalerForRequest(mux, r)
	runtime.HTTPError(ctx, mux, marshaler, w, r, status.Error(codes.InvalidArgument, "X-Forwarded-For must be printable ASCII"))
}

// addHeadersToErrors replaces the error handler of mux with one that calls copyHeaders, and then the
// original handler. A mux has no method that returns its error handler, so the new handler calls the
// original one through a copy of the mux.
func addHeadersToErrors(mux *runtime.ServeMux) {
	original := *mux
	runtime.WithErrorHandler(func(ctx context.Context, _ *runtime.ServeMux, m runtime.Marshaler, w http.ResponseWriter, r *http.Request, err error) {
		copyHeaders(ctx, w.Header())
		runtime.HTTPError(ctx, &original, m, w, r, err)
	})(mux)
}

// copyHeaders adds the rate limit metadata of a call to h. It skips the lines that h already has,
// because the gateway may call it several times for one response: for each message of a stream, and
// again if the response then fails.
func copyHeaders(ctx context.Context, h http.Header) {
	md, _ := runtime.ServerMetadataFromContext(ctx)
	for _, name := range []string{"ratelimit", "ratelimit-policy", "retry-after"} {
		for _, line := range slices.Concat(md.HeaderMD[name], md.TrailerMD[name]) {
			if !slices.Contains(h.Values(name), line) {
				h.Add(name, line)
			}
		}
	}
}
