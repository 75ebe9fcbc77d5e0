package main

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"

	"github.com/shoal-dev/shoal/internal/bounded"
)

const (
	// balancerName is the X-Served-By value of responses from the balancer itself.
	balancerName  = "balancer"
	dashboardPath = "/_shoal/"
	// maxBodySize is the maximum size of a request body in bytes. If a replica answers without reading a
	// body of up to this size, net/http reads and discards the body. For a much larger body it would
	// close the connection, and the balancer might never receive the response.
	maxBodySize = 128 << 10
)

// balancer is an HTTP proxy that sends each request to the next replica.
type balancer struct {
	server   *server
	replicas *roundRobin
}

// newBalancer starts a balancer on l. It adds secret to each proxied request, so that the replicas
// recognize the balancer. It answers /readyz by calling ready, and serves page under dashboardPath.
func newBalancer(l net.Listener, replicas *roundRobin, secret *balancerSecret, ready func() bool, page http.Handler, log *slog.Logger) *balancer {
	failures := bounded.Log(log)
	proxy := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme = "http"
			r.Out.URL.Host = "replica"             // roundRobin sets the address
			r.Out.URL.RawQuery = r.In.URL.RawQuery // pass on even an invalid query
			r.SetXForwarded()                      // ReverseProxy removed the client's X-Forwarded-*
			secret.addToHeader(r.Out.Header)
		},
		Transport:    replicas,
		ErrorHandler: proxyError(failures),
		ErrorLog:     slog.NewLogLogger(failures.Handler(), slog.LevelInfo),
	}
	health, readiness := healthz(), readyz(ready)
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path := r.URL.Path; {
		case path == "/healthz":
			servedBy(balancerName, health).ServeHTTP(w, r)
		case path == "/readyz":
			servedBy(balancerName, readiness).ServeHTTP(w, r)
		case strings.HasPrefix(path+"/", dashboardPath):
			servedBy(balancerName, page).ServeHTTP(w, r)
		case path == "/" && strings.Contains(r.Header.Get("Accept"), "text/html"): // a browser
			http.Redirect(w, r, dashboardPath, http.StatusFound)
		default:
			if r.Body != http.NoBody {
				r.Body = clientBody{http.MaxBytesReader(w, r.Body, maxBodySize)}
			}
			proxy.ServeHTTP(w, r)
		}
	})
	return &balancer{serve(l, handler, log), replicas}
}

// proxyError returns the handler for requests that no replica answered.
func proxyError(log *slog.Logger) func(http.ResponseWriter, *http.Request, error) {
	return func(w http.ResponseWriter, r *http.Request, err error) {
		w.Header().Set(servedByHeader, balancerName)
		var tooLong *http.MaxBytesError
		var unreadable clientBodyError
		switch {
		case errors.As(err, &tooLong):
			w.Header().Set("Connection", "close")
			writeProblem(w, http.StatusRequestEntityTooLarge, "the body is too long")
		case r.Context().Err() != nil: // the client has closed the connection
			w.WriteHeader(http.StatusBadGateway)
		case errors.As(err, &unreadable):
			w.Header().Set("Connection", "close")
			writeProblem(w, http.StatusBadRequest, "the body can't be read")
		case errors.Is(err, errNoReplica):
			w.Header().Set("Retry-After", "1")
			writeProblem(w, http.StatusServiceUnavailable, "no replica is ready")
		case isTimeout(err) && !isDialError(err):
			log.Warn("a replica did not answer in time", "path", r.URL.Path, "error", err)
			writeProblem(w, http.StatusGatewayTimeout, "the replica did not answer in time")
		default:
			log.Warn("no replica answered", "path", r.URL.Path, "error", err)
			writeProblem(w, http.StatusBadGateway, "no replica could be reached")
		}
	}
}

// clientBody wraps errors from reading a request body in clientBodyError, so that they aren't
// blamed on the replica.
type clientBody struct{ io.ReadCloser }

type clientBodyError struct{ error }

func (e clientBodyError) Unwrap() error { return e.error }

func (b clientBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil && err != io.EOF {
		err = clientBodyError{err}
	}
	return n, err
}

// close stops the balancer, and waits for running requests to finish.
func (b *balancer) close(ctx context.Context) error {
	err := b.server.close(ctx)
	b.replicas.close()
	return err
}
