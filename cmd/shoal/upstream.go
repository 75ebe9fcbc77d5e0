package main

import (
	"context"
	"errors"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/internal/bounded"
)

const (
	// flushInterval bounds how long a part of a response stays in a buffer. It applies to responses
	// with a Content-Length; the parts of others are sent at once.
	flushInterval  = 10 * time.Millisecond
	copyBufferSize = 32 << 10
)

// upstream is the application behind the -proxy ports. It is safe for concurrent use.
type upstream struct {
	address       string // host:port
	hasFrontProxy bool   // clients reach the sidecar through another proxy, such as nginx
	transport     transport
	buffers       bufferPool
	log           *slog.Logger
	errorLog      *log.Logger // the same log, for httputil
}

func newUpstream(address string, hasFrontProxy bool, maxConnections int, log *slog.Logger) *upstream {
	log = bounded.Log(log)
	return &upstream{
		address:       address,
		hasFrontProxy: hasFrontProxy,
		transport:     newTransport(maxConnections),
		log:           log,
		errorLog:      slog.NewLogLogger(log.Handler(), slog.LevelWarn),
	}
}

// forward passes a request to the application, and its response back. holdsSlot says that the
// request is under a concurrency limit.
func (u *upstream) forward(w http.ResponseWriter, r *http.Request, holdsSlot bool) {
	e := &exchange{upstream: u, holdsSlot: holdsSlot, header: w.Header()}
	proxy := httputil.ReverseProxy{
		Rewrite:        u.rewrite,
		Transport:      e,
		ModifyResponse: e.prepareResponse,
		ErrorHandler:   e.handleError,
		FlushInterval:  flushInterval,
		BufferPool:     &u.buffers,
		ErrorLog:       u.errorLog,
	}
	proxy.ServeHTTP(w, r)
}

// exchange is one request to the application, with its response.
type exchange struct {
	*upstream
	holdsSlot bool
	header    http.Header // of the response to the client
	wasSent   bool        // httputil has accepted the request, and called RoundTrip
	upload    *upload     // nil if the request has no body
}

// RoundTrip sends the request, and returns when the response has begun.
func (e *exchange) RoundTrip(r *http.Request) (*http.Response, error) {
	e.wasSent = true
	client := r.Context()
	ctx := client
	if e.holdsSlot {
		// A client hangs up, but the application works on, as most do. If that freed the slot, the
		// client could start any amount of work. So pass a hang-up on only when this call returns.
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(context.WithoutCancel(client))
		defer func() { context.AfterFunc(client, cancel) }()
	}
	r = r.WithContext(ctx)
	if r.Body != nil {
		e.upload = &upload{ReadCloser: r.Body}
		r.Body = e.upload
	}
	return e.transport.RoundTrip(r)
}

// prepareResponse keeps net/http from changing the response, or the rest of the request.
func (e *exchange) prepareResponse(*http.Response) error {
	e.header["Content-Type"] = nil // or net/http would guess a type that the application left out
	if e.upload != nil && !e.upload.isComplete.Load() {
		// The application answers while the client still sends. To keep the connection, net/http
		// would first read and discard the rest of the body, which the application may still want.
		e.header.Set("Connection", "close")
	}
	return nil
}

// handleError answers a request that got no response from the application.
func (e *exchange) handleError(w http.ResponseWriter, r *http.Request, err error) {
	hasBrokenBody := e.upload != nil && e.upload.isBroken.Load()
	switch {
	case !e.wasSent, hasBrokenBody:
		// Don't just close the connection, or one client could make nginx give up all its servers.
		w.Header().Set("Connection", "close")
		http.Error(w, "the request has an invalid Upgrade header or a broken body", http.StatusBadRequest)
		return
	case r.Context().Err() != nil: // the client has hung up
		panic(http.ErrAbortHandler)
	}
	e.log.Warn("the application doesn't answer; check that it runs at the address of -upstream", "error", err)
	if e.hasFrontProxy {
		// Close the connection, as the application did. The front proxy then tries another server,
		// or shows its own error page. It would take a 502 for the application's own response.
		panic(http.ErrAbortHandler)
	}
	http.Error(w, "the application doesn't answer", http.StatusBadGateway)
}

// upload is a request body that records how it has ended. The transport reads it in another
// goroutine.
type upload struct {
	io.ReadCloser
	isComplete, isBroken atomic.Bool
}

func (u *upload) Read(p []byte) (int, error) {
	n, err := u.ReadCloser.Read(p)
	if errors.Is(err, io.EOF) {
		u.isComplete.Store(true)
	} else if err != nil {
		u.isBroken.Store(true)
	}
	return n, err
}

// bufferPool implements httputil.BufferPool. Without it, each response would allocate a buffer.
type bufferPool struct{ pool sync.Pool }

func (b *bufferPool) Get() []byte {
	if buffer, ok := b.pool.Get().(*[copyBufferSize]byte); ok {
		return buffer[:]
	}
	return make([]byte, copyBufferSize)
}

func (b *bufferPool) Put(buffer []byte) { b.pool.Put((*[copyBufferSize]byte)(buffer)) }
