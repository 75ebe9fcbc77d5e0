package httpmw

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/internal/middleware/ratelimitfields"
)

// flagConnectEnd marks the last frame of a Connect stream. A frame has one byte of flags, four
// bytes for the length, and the payload.
const flagConnectEnd = 0x02

// The response to a refused call has two headers whose length a client can influence: Content-Type, which
// repeats the request's, and Grpc-Message, if Responses.Message quotes the request. These are their bounds in
// bytes. nginx stops using a server whose response has over 4 kB of headers, so without the bounds, one
// client could take replicas out of service.
const (
	maxRPCContentType = 256
	maxGRPCMessage    = 1024
)

// connectError is an error in the Connect protocol.
type connectError struct {
	Code    string `json:"code"`
	Message string `json:"message,omitempty"`
}

// connectEnd is the last frame of a Connect stream.
type connectEnd struct {
	Error *connectError `json:"error,omitempty"`
}

// rpcCode returns the code for the status of a refusal: its number in gRPC, and its name in
// Connect.
func rpcCode(status int) (number int, name string) {
	switch status {
	case http.StatusTooManyRequests:
		return 8, "resource_exhausted"
	case http.StatusServiceUnavailable:
		return 14, "unavailable"
	}
	return 3, "invalid_argument"
}

// clientProtocol returns the protocol in which to refuse r. Most RPC protocols send errors with the HTTP
// status 200, so they are recognized only for POST. A forward-auth proxy asks with GET, but passes on the
// client's headers. If a gRPC Content-Type in such a question got a refusal with 200, the proxy would take
// that as permission.
func clientProtocol(r *http.Request) protocol {
	isConnectGet := r.Method == http.MethodGet && r.URL != nil && r.URL.Query().Get("connect") == "v1"
	if isConnectGet {
		return connectUnary
	}
	if r.Method != http.MethodPost {
		return plainHTTP
	}
	if len(r.Header.Get("Content-Type")) > maxRPCContentType {
		return plainHTTP
	}
	p := protocolOf(r.Header)
	if p == plainHTTP && r.Header.Get("Connect-Protocol-Version") != "" {
		return connectUnary
	}
	return p
}

// writeRPC answers a call with the problem, as an error of the call's protocol.
func (p problem) writeRPC(w http.ResponseWriter, r *http.Request, protocol protocol, why Refusal) {
	code, name := rpcCode(p.Status)
	message := cmp.Or(p.Detail, p.Title)
	h := w.Header()
	h.Set("Cache-Control", "no-store")
	h.Set("Content-Type", r.Header.Get("Content-Type"))
	failure := &connectError{Code: name, Message: message}
	switch protocol {
	case connectUnary:
		h.Set("Content-Type", "application/json")
		w.WriteHeader(p.Status)
		_ = json.NewEncoder(w).Encode(failure) // fails if the client has gone
	case connectStream:
		payload, _ := json.Marshal(connectEnd{failure}) // can't fail for strings
		frame := binary.BigEndian.AppendUint32([]byte{flagConnectEnd}, uint32(len(payload)))
		_, _ = w.Write(append(frame, payload...))
	default: // a "trailers-only" response
		h.Set(fieldGRPCStatus, strconv.Itoa(code))
		h.Set("Grpc-Message", grpcMessage(message))
		if pushback, ok := ratelimitfields.Pushback(&why.Decision, time.Time{}); ok {
			h.Set("Grpc-Retry-Pushback-Ms", pushback)
		}
		w.WriteHeader(http.StatusOK)
	}
}

// grpcMessage percent-encodes text for Grpc-Message, and truncates it if it exceeds maxGRPCMessage.
func grpcMessage(text string) string {
	encoded := url.PathEscape(text)
	if len(encoded) <= maxGRPCMessage {
		return encoded
	}
	const maxText = maxGRPCMessage / len("%XX")
	return url.PathEscape(strings.ToValidUTF8(text[:maxText], ""))
}
