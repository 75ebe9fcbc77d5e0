package httpmw

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"
)

// A response of gRPC, gRPC-Web or a Connect stream has the HTTP status 200, and the true status at
// its end:
//
//	gRPC            the trailer Grpc-Status
//	gRPC-Web        the header Grpc-Status if there is no message, or else the last frame of the body
//	Connect stream  the last frame of the body
//
// The middleware reads no response body, so it knows the true status only from Grpc-Status. If that is in
// neither the header nor the trailers, the status counts as unknown, and nothing is refunded. If the 200
// counted as a success, a client could avoid a limit on failed logins by choosing such a protocol.
//
// See PROTOCOL-HTTP2.md and PROTOCOL-WEB.md of gRPC, and https://connectrpc.com/docs/protocol.

const fieldGRPCStatus = "Grpc-Status"

// protocol is a protocol for remote procedure calls over HTTP.
type protocol int

const (
	plainHTTP    protocol = iota
	grpcProtocol          // also gRPC-Web
	connectStream
	connectUnary
)

// protocolOf returns the protocol that a header's content type stands for. Unary calls of Connect
// have no content type of their own.
func protocolOf(h http.Header) protocol {
	lines := h["Content-Type"]
	if len(lines) == 0 {
		return plainHTTP
	}
	mediaType, _, _ := strings.Cut(lines[0], ";")
	base, _, hasCodec := strings.Cut(strings.ToLower(trim(mediaType)), "+")
	switch {
	case base == "application/grpc", base == "application/grpc-web", base == "application/grpc-web-text":
		return grpcProtocol
	case base == "application/connect" && hasCodec:
		return connectStream
	}
	return plainHTTP
}

// rpcStatuses maps each gRPC code, from OK to UNAUTHENTICATED, to the HTTP status that Connect uses
// for unary calls.
var rpcStatuses = [...]int{200, 499, 500, 400, 504, 404, 409, 403, 429, 400, 409, 400, 501, 500, 503, 500, 401}

// grpcStatus returns the HTTP status that stands for Grpc-Status. h is the header after the handler
// has returned, with the trailers.
func grpcStatus(h http.Header) (status int, ok bool) {
	value := cmp.Or(h.Get(http.TrailerPrefix+fieldGRPCStatus), h.Get(fieldGRPCStatus))
	code, err := strconv.ParseUint(strings.TrimSpace(value), 10, 8)
	if err != nil || int(code) >= len(rpcStatuses) {
		return 0, false
	}
	return rpcStatuses[code], true
}
