package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// nameServer answers with the addresses that a test sets.
type nameServer struct {
	mu        sync.Mutex
	addresses map[string][]string // by host; nil if the server doesn't answer
}

func (n *nameServer) set(addresses map[string][]string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.addresses = addresses
}

func (n *nameServer) lookup(_ context.Context, host string) ([]string, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if hosts := n.addresses[host]; hosts != nil {
		return hosts, nil
	}
	return nil, errors.New("no such host")
}

// fakeReplica is a server with the behavior that a test sets.
type fakeReplica struct {
	*httptest.Server
	ready    atomic.Bool
	handler  atomic.Pointer[http.HandlerFunc] // nil answers with 200
	requests atomic.Int64                     // without probes
}

// newFakeReplica returns a server whose X-Served-By is its address.
func newFakeReplica(t *testing.T, address string) *fakeReplica {
	t.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	f := &fakeReplica{}
	f.ready.Store(true)
	f.Server = &httptest.Server{Listener: l, Config: &http.Server{Handler: servedBy(l.Addr().String(), http.HandlerFunc(f.serve))}}
	f.Start()
	t.Cleanup(f.Close)
	return f
}

func (f *fakeReplica) serve(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/readyz" {
		readyz(f.ready.Load)(w, r)
		return
	}
	f.requests.Add(1)
	if h := f.handler.Load(); h != nil {
		(*h)(w, r)
	}
}

func (f *fakeReplica) setHandler(h http.HandlerFunc) { f.handler.Store(&h) }

func (f *fakeReplica) address() string { return f.Listener.Addr().String() }

func newTestBalance(t *testing.T, names *nameServer, replicas ...string) *standaloneBalancer {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b := newStandaloneBalancer(l, balanceConfig{replicas: replicas, log: slog.New(slog.DiscardHandler)}, names.lookup)
	t.Cleanup(func() {
		if err := b.close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return b
}

// waitForReplicas waits until exactly these replicas answer.
func waitForReplicas(t *testing.T, c client, b *standaloneBalancer, replicas ...*fakeReplica) {
	t.Helper()
	want := map[string]bool{}
	for _, f := range replicas {
		want[f.address()] = true
	}
	eventually(t, fmt.Sprint("ready replicas: ", len(replicas)), func() bool { return len(b.discovery.readyReplicas()) == len(replicas) })
	for range 3 * len(replicas) {
		if a := c.get(b.balancer.url() + "/"); a.status != 200 || !want[a.servedBy()] {
			t.Errorf("%d from %q", a.status, a.servedBy())
		}
	}
}

func TestBalancerFindsReplicas(t *testing.T) {
	t.Parallel()
	one, two := newFakeReplica(t, "127.0.0.1:0"), newFakeReplica(t, "127.0.0.1:0")
	names := &nameServer{}
	_, port1, _ := net.SplitHostPort(one.address())
	_, port2, _ := net.SplitHostPort(two.address())
	b := newTestBalance(t, names, "one:"+port1, "two:"+port2)
	c := newClient(t, "")

	a := c.get(b.balancer.url() + "/")
	wantStatus(t, a, 503)
	if !strings.Contains(a.body, `"detail":"no replica is ready"`) || a.header.Get("Retry-After") != "1" || a.servedBy() != "balancer" {
		t.Errorf("with no replica: %v %s", a.header, a.body)
	}
	wantStatus(t, c.get(b.balancer.url()+"/readyz"), 503)
	wantStatus(t, c.get(b.balancer.url()+"/healthz"), 200)

	names.set(map[string][]string{"one": {"127.0.0.1"}})
	waitForReplicas(t, c, b, one)
	wantStatus(t, c.get(b.balancer.url()+"/readyz"), 200)
	names.set(map[string][]string{"one": {"127.0.0.1"}, "two": {"127.0.0.1"}})
	waitForReplicas(t, c, b, one, two)
	two.ready.Store(false)
	waitForReplicas(t, c, b, one)
	two.ready.Store(true)
	waitForReplicas(t, c, b, one, two)
	names.set(map[string][]string{"one": {"127.0.0.1"}, "two": {"192.0.2.1"}}) // without a server
	waitForReplicas(t, c, b, one)
	names.set(nil)
	b.discovery.lookup("one:" + port1) // fails, so the last addresses stay
	waitForReplicas(t, c, b, one)
}

// If a connection breaks, a GET is sent again, and a POST is not.
func TestBalancerRepeatsOnlyGet(t *testing.T) {
	t.Parallel()
	one, two := newFakeReplica(t, "127.0.0.1:0"), newFakeReplica(t, "127.0.0.1:0")
	b := newTestBalance(t, &nameServer{addresses: map[string][]string{"127.0.0.1": {"127.0.0.1"}}}, one.address(), two.address())
	c := newClient(t, "")
	waitForReplicas(t, c, b, one, two)
	one.requests.Store(0)
	two.requests.Store(0)
	one.setHandler(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	for range 4 {
		a := c.get(b.balancer.url() + "/")
		wantStatus(t, a, 200)
		if a.servedBy() != two.address() {
			t.Errorf("served by %q", a.servedBy())
		}
		eventually(t, "both replicas are ready again", func() bool { return len(b.discovery.readyReplicas()) == 2 })
	}
	if one.requests.Load() == 0 {
		t.Error("no request reached the replica that breaks connections")
	}
	broken := 0
	for n := range 4 {
		if a := c.do("POST", b.balancer.url()+"/", fmt.Sprint("once ", n)); a.status == 502 {
			broken++
		}
		eventually(t, "both replicas are ready again", func() bool { return len(b.discovery.readyReplicas()) == 2 })
	}
	if broken == 0 {
		t.Error("every POST was answered, so some were sent twice")
	}

	two.setHandler(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	a := c.get(b.balancer.url() + "/")
	wantStatus(t, a, 502) // no third attempt
}

// A replica that doesn't answer delays only its own requests, and stays ready.
func TestBalancerWithSlowReplica(t *testing.T) {
	t.Parallel()
	quick, slow := newFakeReplica(t, "127.0.0.1:0"), newFakeReplica(t, "127.0.0.1:0")
	b := newTestBalance(t, &nameServer{addresses: map[string][]string{"127.0.0.1": {"127.0.0.1"}}}, quick.address(), slow.address())
	c := newClient(t, "")
	waitForReplicas(t, c, b, quick, slow)
	done := make(chan bool)
	defer close(done)
	slow.setHandler(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-done:
		case <-r.Context().Done():
		}
	})
	b.balancer.replicas.transport.ResponseHeaderTimeout = 100 * time.Millisecond
	codes := map[int]int{}
	for range 4 {
		a := c.get(b.balancer.url() + "/")
		if codes[a.status]++; a.status == 504 && !strings.Contains(a.body, "did not answer in time") {
			t.Error(a.body)
		}
	}
	if codes[200] != 2 || codes[504] != 2 || slow.requests.Load() < 2 {
		t.Errorf("%v; the slow replica received %d requests", codes, slow.requests.Load())
	}
	if ready := b.discovery.readyReplicas(); len(ready) != 2 {
		t.Errorf("ready replicas: %v", ready)
	}
}

// One timeout changes nothing, and two make a replica unready.
func TestProbeTimeouts(t *testing.T) {
	t.Parallel()
	var published []string
	d := newDiscovery(nil, nil, func(ready []string) { published = ready }, slog.New(slog.DiscardHandler))
	defer d.close()
	const address = "192.0.2.1:80"
	d.replicas[address] = &probedReplica{}
	timeout := &net.OpError{Op: "read", Err: context.DeadlineExceeded}
	for i, step := range []struct {
		result error
		ready  bool
	}{{nil, true}, {timeout, true}, {nil, true}, {timeout, true}, {timeout, false}, {timeout, false}, {nil, true}, {errors.New("connection refused"), false}, {timeout, false}, {nil, true}} {
		d.note(t.Context(), address, step.result)
		if got := len(published) == 1; got != step.ready {
			t.Errorf("step %d: ready %v after %v", i, got, step.result)
		}
	}
	if d.markUnreachable(address); len(published) != 0 {
		t.Errorf("ready replicas: %v", published)
	}
}

// A balancer that ends is no longer ready, but serves for the time -linger.
func TestBalancerLingers(t *testing.T) {
	t.Parallel()
	one := newFakeReplica(t, "127.0.0.1:0")
	b := newTestBalance(t, &nameServer{addresses: map[string][]string{"127.0.0.1": {"127.0.0.1"}}}, one.address())
	c := newClient(t, "")
	waitForReplicas(t, c, b, one)
	b.linger = maxLinger
	ctx, endLinger := context.WithCancel(t.Context())
	closed := make(chan error)
	go func() { closed <- b.close(ctx) }()
	eventually(t, "the balancer is no longer ready", func() bool { return c.get(b.balancer.url()+"/readyz").status == 503 })
	wantStatus(t, c.get(b.balancer.url()+"/"), 200)
	endLinger()
	if err := <-closed; err != nil && !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	b.linger = 0 // for the second close at the end of the test
}

// testBalanceCommand runs the command in front of real replicas.
func testBalanceCommand(t *testing.T, d *demo) {
	var addresses []string
	for _, r := range d.living() {
		addresses = append(addresses, r.server.address())
	}
	p := startProcess(t, "balance", "-listen", "127.0.0.1:0", "-replicas", strings.Join(addresses, ","), "-linger", "0s")
	url := "http://" + p.waitFor(`load balancer: http://(\S+), replicas: 127`)[1]
	p.waitFor(`ready: [123] replicas?\n`)
	c := newClient(t, "")
	servers := map[string]bool{}
	eventually(t, "all three replicas answer", func() bool { servers[c.get(url+"/test").servedBy()] = true; return len(servers) == 3 })
	p.stop()
}
