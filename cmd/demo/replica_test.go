package main

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/cmd/demo/atlas"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/simnet"
)

// A replica that ends is no longer ready, but serves for the time -linger.
func TestLinger(t *testing.T) {
	t.Parallel()
	r, err := startReplica(t.Context(), replicaConfig{
		httpAddress: "127.0.0.1:0",
		Cluster:     cluster.Config{Name: "standalone"},
		clientKey:   httpmw.ClientIP(),
		linger:      maxLinger,
		log:         slog.New(slog.DiscardHandler),
	})
	setup.Must(t, err)
	c, url := newClient(t, ""), "http://"+r.server.address()
	wantStatus(t, c.get(url+"/readyz"), 200)
	ctx, endLinger := context.WithCancel(t.Context())
	closed := make(chan error)
	go func() { closed <- r.close(ctx) }()
	eventually(t, "the replica is no longer ready", func() bool { return c.get(url+"/readyz").status == 503 })
	wantStatus(t, c.get(url+"/healthz"), 200)
	wantStatus(t, c.get(url+"/try?limit=1/hour"), 200)
	wantStatus(t, c.get(url+"/try?limit=1/hour"), 429)
	endLinger()
	// The server may not have noticed yet that the last connection is idle.
	if err := <-closed; err != nil && !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// A replica holds requests back until it is ready, but answers probes at once.
func TestRequestsBeforeReady(t *testing.T) {
	t.Parallel()
	for askOnly, want := range map[bool]int{false: 200, true: 503} { // with AskOnly, it never gets ready alone
		synctest.Test(t, func(t *testing.T) {
			t.Cleanup(simnet.Drain)
			node, err := cluster.Start(t.Context(), cluster.Config{
				Cluster: "demo", Bind: "0.0.0.0:7946", Seeds: []string{"10.0.0.2"}, Insecure: true, AskOnly: askOnly,
				Network: simnet.New(simnet.Options{}).Host("10.0.0.1"),
			})
			setup.Must(t, err)
			defer node.Close()
			routes := newRoutes(node, httpmw.ClientIP(), node.Ready, atlas.Embedded, slog.New(slog.DiscardHandler))
			get := func(path string) int {
				w := httptest.NewRecorder()
				routes.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
				return w.Code
			}
			if got := []int{get("/healthz"), get("/readyz"), get("/test"), get("/readyz")}; !slices.Equal(got, []int{200, 503, want, want}) {
				t.Errorf("AskOnly %t: the statuses are %v", askOnly, got)
			}
		})
	}
}

func TestStandaloneReplica(t *testing.T) {
	if _, err := parseReplica([]string{"-bind="}, io.Discard, io.Discard); err != nil {
		t.Error(err)
	}
}
