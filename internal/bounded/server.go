package bounded

import (
	"log/slog"
	"net/http"
	"time"
)

const (
	maxHeaderBytes = 64 << 10
	readTimeout    = 10 * time.Second // covers the headers and the body of a request
	// idleTimeout is longer than the idle timeouts of common proxies, so that the proxy closes an idle
	// connection first. Otherwise a proxy may send a request on a connection that the server is just closing.
	idleTimeout = 5 * time.Minute
)

// HTTPServer returns a server that bounds the size of a request's headers, the time to read a request, the
// time between two requests, and the rate of its log. Serve it on a [Listener]. The handler itself must bound
// the bodies that it reads.
func HTTPServer(handler http.Handler, log *slog.Logger) *http.Server {
	return &http.Server{
		Handler:        handler,
		MaxHeaderBytes: maxHeaderBytes,
		ReadTimeout:    readTimeout,
		IdleTimeout:    idleTimeout,
		ErrorLog:       slog.NewLogLogger(Log(log).Handler(), slog.LevelWarn),
	}
}
