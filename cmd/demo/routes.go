package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"time"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/cmd/demo/tutorials"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/bounded"
)

// newRoutes returns the handler of a replica. client identifies the client of a request, and
// /readyz reports the result of ready.
func newRoutes(node *cluster.Node, client httpmw.Key, ready func() bool, continents tutorials.List, log *slog.Logger) http.Handler {
	limits := httpmw.New(node, client)
	test := limits.Rule("/resource/test", "1 per 10 second")
	services := tutorials.New(withOwnCatalog(node), client, continents, bounded.Log(log))
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", index)
	mux.HandleFunc("GET /test", hello)
	mux.Handle("GET /resource/test", test.Wrap(http.HandlerFunc(serveResource)))
	mux.Handle("POST /resource/test", test.Wrap(http.HandlerFunc(serveResource)))
	mux.Handle("GET /resource/other", limits.Rule("/resource/other", "1/second").Wrap(http.HandlerFunc(serveResource)))
	mux.Handle("GET /slow", slowHandler(limits.Rule("/slow", "2 concurrent", userKey(client))))
	mux.Handle("GET /quota", newCustomers().handler(node))
	mux.Handle("GET /try", tryHandler{node})
	mux.Handle("POST /try", tryHandler{node})
	for _, prefix := range []string{"/tutorial/", "/tour/", "/snippet/", "/continents", "/continents/"} {
		mux.Handle(prefix, services)
	}

	all := http.NewServeMux()
	all.Handle("/", whenReady(node, mux))
	all.Handle("GET /cluster", membersHandler(node))
	all.Handle("GET /metrics", metricsHandler(node))
	all.Handle("GET /healthz", healthz())
	all.Handle("GET /readyz", readyz(ready))
	return servedBy(node.Status().Name, all)
}

// maxReadyWait limits how long a request waits for the node to become ready. It is longer than a
// normal startup, even that of a cluster's first replica.
const maxReadyWait = 5 * time.Second

// whenReady delays requests until the node is ready. A load balancer may send requests before its
// first readiness probe, and without the delay they would get degraded decisions.
func whenReady(node *cluster.Node, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !node.Ready() {
			ctx, cancel := context.WithTimeout(r.Context(), maxReadyWait)
			defer cancel()
			if errors.Is(node.WaitReady(ctx), context.DeadlineExceeded) {
				writeProblem(w, http.StatusServiceUnavailable, "the replica is not ready")
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

const servedByHeader = "X-Served-By"

// servedBy adds X-Served-By to every response.
func servedBy(name string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(servedByHeader, name)
		next.ServeHTTP(w, r)
	})
}

const indexPage = `Shoal's demo: replicas of one service with one set of limits.

/_shoal/          the dashboard, if all replicas run in one process
/_shoal/admin/    the admin page, likewise
/test             no limit
/resource/test    1 per 10 second for each client
/resource/other   1 per second for each client
/slow             2 concurrent requests for each user: ?ms=500&user=alice
/quota            the monthly quota of a customer's plan: ?customer=acme
/try              any limit for any key: ?limit=10/minute&key=alice&cost=1
/continents       5 in 60 s for each user: curl -u john_doe:EXAMPLE_PASSWORD
/cluster          the members, and a hash of the assignment of partitions
/metrics          the metrics of the replica for Prometheus
/healthz          200 while the process can answer
/readyz           200 if the replica should receive requests

The services of the other tutorials are under /tutorial/, /tour/ and /snippet/.
The header X-Served-By names the replica that answered.
`

func index(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = io.WriteString(w, indexPage)
}

func hello(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = io.WriteString(w, "Hello, World!")
}

func serveResource(w http.ResponseWriter, r *http.Request) {
	method := r.Method
	if method == http.MethodHead { // http.ServeMux routes HEAD to the GET handler
		method = http.MethodGet
	}
	writeMessage(w, "This was a "+method)
}

func writeMessage(w http.ResponseWriter, text string) {
	writeJSON(w, "application/json", http.StatusOK, struct {
		Message string `json:"message"`
	}{text})
}

// writeJSON responds with v as JSON, or with status 500 if v can't be encoded.
func writeJSON(w http.ResponseWriter, contentType string, status int, v any) {
	body, err := json.Marshal(v)
	if err != nil {
		status, body = http.StatusInternalServerError, []byte("{}")
	}
	w.Header().Set("Content-Type", contentType)
	w.WriteHeader(status)
	_, _ = w.Write(append(body, '\n'))
}

// writeProblem writes a problem document (RFC 9457).
func writeProblem(w http.ResponseWriter, status int, detail string) {
	w.Header().Set("Cache-Control", "no-store")
	writeJSON(w, "application/problem+json", status, struct {
		Type   string `json:"type"`
		Title  string `json:"title"`
		Status int    `json:"status"`
		Detail string `json:"detail"`
	}{"about:blank", http.StatusText(status), status, bounded.Text(detail)})
}
