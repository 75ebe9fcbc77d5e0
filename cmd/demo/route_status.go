package main

import (
	"fmt"
	"io"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/prom"
)

// clusterView is the answer of /cluster. The answers of two replicas are equal if the replicas
// agree.
type clusterView struct {
	Members []clusterMember `json:"members"` // sorted by name
	Table   string          `json:"table"`   // a hash of the assignment of partitions
}

type clusterMember struct {
	Name       string `json:"name"`
	Address    string `json:"address"`    // host:port at which other replicas reach the member
	Partitions int    `json:"partitions"` // number of partitions assigned to the member
}

func membersHandler(node *cluster.Node) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		view := clusterView{Table: fmt.Sprintf("%016x", node.Status().TableHash)}
		for _, m := range node.Status().Members {
			view.Members = append(view.Members, clusterMember{m.Name, m.Address, m.Partitions})
		}
		w.Header().Set("Cache-Control", "no-store")
		writeJSON(w, "application/json", http.StatusOK, view)
	}
}

// metricsHandler serves /metrics. Each replica gets its own registry, because one process can run
// several replicas.
func metricsHandler(node *cluster.Node) http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(prom.New(node))
	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
}

func healthz() http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { writeText(w, http.StatusOK, "ok\n") }
}

func readyz(ready func() bool) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if !ready() {
			writeText(w, http.StatusServiceUnavailable, "not ready\n")
			return
		}
		writeText(w, http.StatusOK, "ready\n")
	}
}

func writeText(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, text)
}
