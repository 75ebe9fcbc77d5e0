package httpmw

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/shoal-dev/shoal/internal/ratelimitfields"
)

// The numbers of the gRPC codes in refusals.
const (
	codeInvalidArgument   = 3
	codeResourceExhausted = 8
	codeUnavailable       = 14
)

// clientProtocol returns the protocol of a request. A refusal in most protocols has the HTTP status 200, so
// the request must really be a call: a proxy that asks for permission with a client's headers uses GET.
func clientProtocol(r *http.Request) protocol {
	isConnectGet := r.Method == http.MethodGet && r.URL != nil && r.URL.Query().Get("connect") == "v1"
	if isConnectGet {
		return connectUnary
	}
	if r.Method != http.MethodPost {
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
	code, message := codeInvalidArgument, cmp.Or(p.Detail, p.Title)
	switch p.Status {
	case http.StatusTooManyRequests:
		code = codeResourceExhausted
	case http.StatusServiceUnavailable:
		code = codeUnavailable
	}
	h := w.Header()
	h.Set("Cache-Control", "no-store")
	h.Set("Content-Type", r.Header.Get("Content-Type"))
	failure := &connectError{Code: rpcCodes[code].name, Message: message}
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
		h.Set("Grpc-Message", url.PathEscape(message))
		if after, known := why.RetryAfter(); known {
			h.Set("Grpc-Retry-Pushback-Ms", strconv.FormatInt(min(ratelimitfields.RoundUp(after, time.Millisecond), math.MaxInt32), 10))
		}
		w.WriteHeader(http.StatusOK)
	}
}
