package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"
)

// exchange is one request to the application, with its response.
//
// A front proxy gives up a server that closes a connection without a response. So the sidecar does
// that only if the application gave no answer. Whatever the application did send arrives, or becomes
// a 502. Otherwise one client could take all servers out.
type exchange struct {
	*upstream
	holdsSlot bool
	client    http.ResponseWriter
	upload    *upload // nil if the request has no body

	mu       sync.Mutex // the transport reports progress from its own goroutines
	progress progress
}

// progress says how far an exchange has come, and so whose fault a failure is. It only increases.
type progress int

const (
	unsent        progress = iota // httputil and the transport check the request
	unanswered                    // the request is on its way, and the application has sent nothing
	answered                      // the application has sent something, but no valid header yet
	brokenRequest                 // the request can't be sent in full, usually because of its body
	relaying                      // the response goes to the client; an upgrade doesn't get here
)

func (e *exchange) advanceTo(p progress) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.progress = max(e.progress, p)
}

func (e *exchange) currentProgress() progress {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.progress
}

// RoundTrip sends the request, and returns when the response has begun.
func (e *exchange) RoundTrip(r *http.Request) (*http.Response, error) {
	client := r.Context()
	ctx := client
	if e.holdsSlot {
		// A client hangs up, but the application works on, as most do. If that freed the slot, the
		// client could start any amount of work. So pass a hang-up on only when this call returns.
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(context.WithoutCancel(client))
		defer func() { context.AfterFunc(client, cancel) }()
	}
	return e.transport.RoundTrip(r.WithContext(httptrace.WithClientTrace(ctx, e.trace(r))))
}

// trace returns the hooks by which the transport reports its progress with r.
func (e *exchange) trace(r *http.Request) *httptrace.ClientTrace {
	trace := &httptrace.ClientTrace{
		GetConn:              func(string) { e.advanceTo(unanswered) },
		GotFirstResponseByte: func() { e.advanceTo(answered) },
		WroteRequest: func(info httptrace.WroteRequestInfo) {
			if info.Err != nil { // not the connection's error, because upstreamConn reports none
				e.advanceTo(brokenRequest)
			}
		},
	}
	// The application may read an upload or a WebSocket after it has answered.
	sendsOnlyHeader := r.Body == nil && r.Header.Get("Upgrade") == ""
	if sendsOnlyHeader {
		trace.GotConn = resetOnClose
	}
	return trace
}

// prepareResponse keeps net/http from changing the response, or the rest of the request.
func (e *exchange) prepareResponse(response *http.Response) error {
	if response.StatusCode < http.StatusContinue { // net/http would panic
		return errors.New("its status is below 100")
	}
	header := e.client.Header()
	header["Content-Type"] = nil // or net/http would guess a type that the application left out
	if e.isUploading() {
		// The application answers while the client still sends. To keep the connection, net/http
		// would first read and discard the rest of the body, which the application may still want.
		header.Set("Connection", "close")
	}
	if response.StatusCode != http.StatusSwitchingProtocols {
		e.advanceTo(relaying)
	}
	return nil
}

// finishResponse makes sure that the client gets all that the application has sent, and its end.
func (e *exchange) finishResponse() {
	if e.currentProgress() != relaying {
		return
	}
	// If a download breaks off, net/http drops its buffers, with the header. nginx would see no
	// response, repeat the request on each server, and give them all up.
	client := http.NewResponseController(e.client)
	_ = client.Flush() // fails if the client has gone
	if !e.isUploading() {
		return
	}
	// The transport still reads the upload, and gets its last byte just as net/http ends the request.
	// net/http then waits for the client instead of closing the connection, and an HTTP/1.0 response
	// never ends. So interrupt that read; Close waits for it.
	_ = client.SetReadDeadline(time.Now())
	_ = e.upload.body.Close()
	_ = client.SetReadDeadline(time.Time{})
}

// isUploading reports whether the client has yet to send a part of the request's body.
func (e *exchange) isUploading() bool { return e.upload != nil && !e.upload.isComplete.Load() }

// handleError answers a request for which the application has no valid response.
func (e *exchange) handleError(w http.ResponseWriter, r *http.Request, err error) {
	switch p := e.currentProgress(); {
	case p == unsent, p == brokenRequest:
		w.Header().Set("Connection", "close")
		http.Error(w, "the request has an invalid header or a broken body", http.StatusBadRequest)
	case r.Context().Err() != nil: // the client has hung up
		panic(http.ErrAbortHandler)
	case p == answered:
		// A client may have caused this, for example with a control character for a redirect.
		e.log.Warn("the application's response is invalid", "error", err)
		http.Error(w, "the application's response is invalid", http.StatusBadGateway)
	default:
		e.handleNoAnswer(w, err)
	}
}

func (e *exchange) handleNoAnswer(w http.ResponseWriter, err error) {
	e.log.Warn("the application doesn't answer; check that it runs at the address of -upstream", "error", err)
	if e.hasFrontProxy {
		// Close the connection, as the application did. The front proxy then tries another server,
		// or shows its own error page. It would take a 502 for the application's own response.
		panic(http.ErrAbortHandler)
	}
	http.Error(w, "the application doesn't answer", http.StatusBadGateway)
}

// upload is a request body that records its end. The transport reads it in another goroutine.
type upload struct {
	body       io.ReadCloser
	isComplete atomic.Bool
}

func (u *upload) Read(p []byte) (int, error) {
	if u.isComplete.Load() {
		// The transport reads once more after the end. If the response has begun by then, net/http has
		// closed the body, and that error would cut the response off.
		return 0, io.EOF
	}
	n, err := u.body.Read(p)
	if errors.Is(err, io.EOF) {
		u.isComplete.Store(true)
	}
	return n, err
}

// Close does nothing, because closing the body waits for the rest of it. httputil calls Close before it
// returns, so an early response would not end until the client has sent everything.
func (*upload) Close() error { return nil }
