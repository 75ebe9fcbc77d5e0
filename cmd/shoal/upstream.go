package main

import (
	"log"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"sync"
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
	transport     *http.Transport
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
	if r.Method == http.MethodConnect {
		// After a 200, HAProxy would open a tunnel to the sidecar, in which the client could write its
		// own X-Forwarded-For.
		http.Error(w, "the proxy doesn't pass CONNECT", http.StatusMethodNotAllowed)
		return
	}
	e := &exchange{upstream: u, holdsSlot: holdsSlot, client: w}
	if r.ContentLength != 0 {
		e.upload = &upload{body: r.Body}
		r = r.WithContext(r.Context()) // a copy, because a handler may not change its request
		r.Body = e.upload
	}
	defer e.finishResponse() // also if httputil panics, because the response has broken off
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

// bufferPool implements httputil.BufferPool. Without it, each response would allocate a buffer.
type bufferPool struct{ pool sync.Pool }

func (b *bufferPool) Get() []byte {
	if buffer, ok := b.pool.Get().(*[copyBufferSize]byte); ok {
		return buffer[:]
	}
	return make([]byte, copyBufferSize)
}

func (b *bufferPool) Put(buffer []byte) { b.pool.Put((*[copyBufferSize]byte)(buffer)) }
