package main

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// newTestBalancer returns a balancer for some servers with the names 0, 1, 2 and so on.
func newTestBalancer(t *testing.T, servers int, h http.Handler) (*balancer, []*httptest.Server) {
	t.Helper()
	replicas := make([]*httptest.Server, servers)
	addresses := make([]string, servers)
	for i := range replicas {
		replicas[i] = httptest.NewServer(servedBy(fmt.Sprint(i), h))
		t.Cleanup(replicas[i].Close)
		addresses[i] = replicas[i].Listener.Addr().String()
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	setup.Must(t, err)
	b := newBalancer(l, newRoundRobin(addresses), newBalancerSecret(), func() bool { return false }, http.NotFoundHandler(), slog.New(slog.DiscardHandler))
	t.Cleanup(func() { _ = b.server.http.Close(); b.replicas.close() })
	return b, replicas
}

// If a replica has ended, the others answer all requests.
func TestBalancerWithEndedReplica(t *testing.T) {
	t.Parallel()
	b, replicas := newTestBalancer(t, 3, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(w, r.Body)
	}))
	c := newClient(t, "")
	ask := func(times int) map[string]int {
		served := map[string]int{}
		for i := range times {
			body := fmt.Sprint("request ", i)
			a := c.do("POST", b.url()+"/", body)
			wantStatus(t, a, 200)
			if a.body != body {
				t.Errorf("the body %q arrived as %q", body, a.body)
			}
			served[a.servedBy()]++
		}
		return served
	}
	if served := ask(12); served["0"] != 4 || served["1"] != 4 || served["2"] != 4 {
		t.Errorf("12 requests were served by %v, want 4 each", served)
	}
	b.replicas.setAddresses([]string{replicas[0].Listener.Addr().String(), closedAddress, replicas[2].Listener.Addr().String()})
	if served := ask(12); len(served) != 2 || served["1"] != 0 {
		t.Errorf("without replica 1 the requests were served by %v", served)
	}
	b.replicas.setAddresses([]string{closedAddress, closedAddress, closedAddress})
	a := c.get(b.url() + "/")
	wantStatus(t, a, 502)
	if a.servedBy() != "balancer" || a.header.Get("Content-Type") != "application/problem+json" {
		t.Errorf("headers of the 502 = %v, want a problem document served by the balancer", a.header)
	}
	wantStatus(t, c.get(b.url()+"/healthz"), 200)
	wantStatus(t, c.get(b.url()+"/readyz"), 503) // see newTestBalancer
}

func TestBalancerWithoutReplicas(t *testing.T) {
	t.Parallel()
	b, _ := newTestBalancer(t, 0, nil)
	a := newClient(t, "").get(b.url() + "/")
	wantStatus(t, a, 503)
	if !strings.Contains(a.body, `"detail":"no replica is ready"`) || a.header.Get("Retry-After") != "1" {
		t.Errorf("GET / = %v %s, want Retry-After 1 and the detail that no replica is ready", a.header, a.body)
	}
}

// If a connection breaks, a GET is sent once more, and a POST is not.
func TestBalancerRepeatsOnlyGet(t *testing.T) {
	t.Parallel()
	var attempts atomic.Int64
	b, _ := newTestBalancer(t, 3, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		attempts.Add(1)
		panic(http.ErrAbortHandler)
	}))
	for method, want := range map[string]int64{"GET": 2, "POST": 1} {
		wantStatus(t, newClient(t, "").do(method, b.url()+"/", ""), 502)
		if got := attempts.Swap(0); got != want {
			t.Errorf("a %s was sent %d times, want %d", method, got, want)
		}
	}
}

func TestBalancerWithSlowReplica(t *testing.T) {
	t.Parallel()
	b, _ := newTestBalancer(t, 1, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	b.replicas.transport.ResponseHeaderTimeout = 10 * time.Millisecond
	wantStatus(t, newClient(t, "").get(b.url()+"/"), 504)
}

// The replica gets the client's address from the balancer, and the query without changes.
func TestBalancerHeaders(t *testing.T) {
	t.Parallel()
	b, _ := newTestBalancer(t, 1, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "%q %q %q", r.Header["X-Forwarded-For"], r.Header["Forwarded"], r.RequestURI)
	}))
	a := newClient(t, "").get(b.url()+"/a%2Fb?limit=1/hour;%zz", "X-Forwarded-For: 192.0.2.1", "Forwarded: for=192.0.2.1")
	if want := `["127.0.0.1"] [] "/a%2Fb?limit=1/hour;%zz"`; a.body != want {
		t.Errorf("the replica got %s, want %s", a.body, want)
	}
}

// An invalid body is the client's error.
func TestBalancerWithInvalidBody(t *testing.T) {
	t.Parallel()
	b, _ := newTestBalancer(t, 1, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
	}))
	conn, err := net.Dial("tcp", b.server.address())
	setup.Must(t, err)
	defer conn.Close()
	fmt.Fprint(conn, "POST /test HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n")
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	setup.Must(t, err)
	defer resp.Body.Close()
	if resp.StatusCode != 400 || resp.Header.Get("X-Served-By") != "balancer" {
		t.Errorf("%d by %q, want 400", resp.StatusCode, resp.Header.Get("X-Served-By"))
	}
}

// close waits for the answers to running requests.
func TestBalancerClose(t *testing.T) {
	t.Parallel()
	arrived, release := make(chan bool), make(chan bool)
	b, _ := newTestBalancer(t, 1, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		arrived <- true
		<-release
		_, _ = io.WriteString(w, "late")
	}))
	c := newClient(t, "")
	answered, closed := make(chan answer, 1), make(chan error, 1)
	go func() {
		req, _ := http.NewRequest("GET", b.url()+"/", nil)
		a, _ := c.send(req)
		answered <- a
	}()
	<-arrived
	go func() { closed <- b.close(t.Context()) }()
	<-b.server.ended
	close(release)
	if a := <-answered; a.status != 200 || a.body != "late" {
		t.Errorf("the running request got %d %q, want 200 late", a.status, a.body)
	}
	if err := <-closed; err != nil {
		t.Error(err)
	}
}
