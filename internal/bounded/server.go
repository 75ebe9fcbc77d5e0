package bounded

import (
	"log/slog"
	"net/http"
	"time"
)

const (
	maxHeaderBytes = 64 << 10
	readTimeout    = 10 * time.Second // covers the headers and the body of a request
	// idleTimeout is longer than that of common proxies. Otherwise a proxy may send a request on a
	// connection that the server is closing.
	idleTimeout = 5 * time.Minute
)

// HTTPServer returns a server that bounds the headers of a request, the time to read a request, the
// time between two requests, and its log. Serve it on a Listener. The handler bounds the bodies
// that it reads.
func HTTPServer(handler http.Handler, log *slog.Logger) *http.Server {
	return &http.Server{
		Handler:        handler,
		MaxHeaderBytes: maxHeaderBytes,
		ReadTimeout:    readTimeout,
		IdleTimeout:    idleTimeout,
		ErrorLog:       slog.NewLogLogger(Log(log).Handler(), slog.LevelWarn),
	}
}
