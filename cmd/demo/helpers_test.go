package main

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/cmd/demo/atlas"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// closedAddress refuses connections. A freed port might not, because another test can take it.
const closedAddress = "127.0.0.1:1"

// waitTimeout is much longer than anything in these tests takes, also on a busy machine.
const waitTimeout = time.Minute

// longTimeout is a cluster.Config.RequestTimeout with which the owner decides also on a very busy
// machine.
const longTimeout = 10 * time.Second

// newDemo starts three replicas and a load balancer, and waits until they are ready.
func newDemo(t *testing.T) *demo {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	d, err := startDemo(ctx, demoConfig{replicas: 3, listen: "127.0.0.1:0", requestTimeout: longTimeout, log: slog.New(slog.DiscardHandler)})
	setup.Must(t, err)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		if err := d.close(ctx); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	setup.Must(t, d.waitReady(ctx))
	return d
}

func (b *balancer) url() string { return "http://" + b.server.address() }

// newStandalone returns a standalone replica and its routes.
func newStandalone(t testing.TB) (*cluster.Node, http.Handler) {
	t.Helper()
	node := setup.Node(t, cluster.Config{Name: "standalone"})
	return node, newRoutes(node, httpmw.ClientIP(), node.Ready, atlas.Embedded, slog.New(slog.DiscardHandler))
}

// answer is a response with its body.
type answer struct {
	status int
	header http.Header
	body   string
}

func (a answer) servedBy() string { return a.header.Get("X-Served-By") }

func (a answer) json(t *testing.T, v any) {
	t.Helper()
	if err := json.Unmarshal([]byte(a.body), v); err != nil {
		t.Fatalf("Unmarshal(%q): %v", a.body, err)
	}
}

// client is an HTTP client with its own IP address.
type client struct {
	t    *testing.T
	http *http.Client
}

// newClient returns a client with an address of this host, or "" for the default. Only Linux
// has all addresses of 127.0.0.0/8.
func newClient(t *testing.T, ip string) client {
	t.Helper()
	var d net.Dialer
	if ip != "" {
		d.LocalAddr = &net.TCPAddr{IP: net.ParseIP(ip)}
	}
	transport := &http.Transport{DialContext: d.DialContext, MaxIdleConnsPerHost: 50}
	t.Cleanup(transport.CloseIdleConnections)
	return client{t, &http.Client{Transport: transport, Timeout: waitTimeout}}
}

// get sends a GET request. Headers have the form "Name: value".
func (c client) get(url string, headers ...string) answer {
	c.t.Helper()
	return c.do("GET", url, "", headers...)
}

func (c client) do(method, url, body string, headers ...string) answer {
	c.t.Helper()
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	setup.Must(c.t, err)
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		req.Header.Add(name, value)
	}
	a, err := c.send(req)
	setup.Must(c.t, err)
	return a
}

func (c client) send(req *http.Request) (answer, error) {
	resp, err := c.http.Do(req)
	if err != nil {
		return answer{}, err
	}
	defer resp.Body.Close()
	read, err := io.ReadAll(resp.Body)
	return answer{resp.StatusCode, resp.Header, string(read)}, err
}

// wantStatus checks the status of an answer.
func wantStatus(t *testing.T, a answer, status int) {
	t.Helper()
	if a.status != status {
		t.Errorf("%d from %q, want %d\n%s", a.status, a.servedBy(), status, a.body)
	}
}

// eventually waits until done returns true.
func eventually(t *testing.T, what string, done func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	if pollUntil(ctx, done) != nil {
		t.Fatalf("after %v this is still not true: %s", waitTimeout, what)
	}
}
