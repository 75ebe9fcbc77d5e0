package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// site is a sidecar in front of an application.
type site struct {
	t       *testing.T
	app     *httptest.Server
	log     *output
	rules   string   // the path of the rules file
	proxies []string // the addresses of the -proxy flags, in their order
	stop    func()
}

// startSite starts a sidecar with a rules file and space-separated flags. A -proxy flag names only
// its rules, as in -proxy=api.
func startSite(t *testing.T, app http.Handler, rules, flags string) *site {
	s := &site{t: t, app: httptest.NewServer(app), log: new(output), rules: write(t, rules)}
	t.Cleanup(s.app.Close)
	args := []string{"-rules", s.rules, "-upstream", s.app.URL, "-listen", "127.0.0.1:0", "-ops", "127.0.0.1:0"}
	args = append(args, strings.Fields(strings.ReplaceAll(flags, "-proxy=", "-proxy=127.0.0.1:0="))...)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := run(ctx, args, io.Discard, s.log); err != nil {
			t.Errorf("run(%q) = %v, want nil", args, err)
		}
	})
	s.stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(s.stop)
	s.log.address(t, "ops") // the last server to listen
	s.proxies = proxyAddresses(s.log)
	return s
}

func proxyAddresses(log *output) (addresses []string) {
	for _, m := range regexp.MustCompile(`msg=listening proxy=(\S+) `).FindAllStringSubmatch(log.String(), -1) {
		addresses = append(addresses, m[1])
	}
	return addresses
}

// ask sends a request to the first proxy port, on a new connection; see client.send.
func (s *site) ask(lines ...string) *client {
	c := dial(s.t, s.proxies[0])
	c.send(lines...)
	return c
}

// client writes requests as they go over the wire.
type client struct {
	net.Conn
	t      *testing.T
	reader *bufio.Reader
}

func dial(t *testing.T, address string) *client {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(time.Minute))
	return &client{conn, t, bufio.NewReader(conn)}
}

// send writes a request line and headers, to which it adds Host.
func (c *client) send(lines ...string) {
	fmt.Fprint(c, strings.Join(lines, "\r\n"), "\r\nHost: shop.example\r\n\r\n")
}

// expect reads the header of a response, and checks its status.
func (c *client) expect(status int) *http.Response {
	c.t.Helper()
	response, err := http.ReadResponse(c.reader, nil)
	if err != nil {
		c.t.Fatalf("ReadResponse() = %v, want status %d", err, status)
	}
	if response.StatusCode != status {
		c.t.Errorf("status = %d, want %d", response.StatusCode, status)
	}
	return response
}

// expectBody reads a whole response, and checks its status and that its body contains text.
func (c *client) expectBody(status int, text string) {
	c.t.Helper()
	if body, err := io.ReadAll(c.expect(status).Body); err != nil || !strings.Contains(string(body), text) {
		c.t.Errorf("body = %q, %v; want it to contain %q", body, err, text)
	}
}

// heldWork is an application whose requests run until finish is called, even after a hang-up.
type heldWork struct {
	started  atomic.Int64
	finished chan struct{}
	finish   func()
}

func newHeldWork() *heldWork {
	finished := make(chan struct{})
	return &heldWork{finished: finished, finish: sync.OnceFunc(func() { close(finished) })}
}

func (h *heldWork) ServeHTTP(http.ResponseWriter, *http.Request) {
	h.started.Add(1)
	<-h.finished
}

// echo answers with the request that it has received.
func echo(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	if r.Close { // the sidecar reuses no connection
		r.Header.Del("Connection")
	}
	fmt.Fprintf(w, "%s %s %s %v %s.", r.Method, r.Host, r.RequestURI, r.Header, body)
}

// rawApp returns an application that calls f with the connection, after the request's header. The
// connection is closed when f returns.
func rawApp(f func(conn net.Conn, rest io.Reader, r *http.Request)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn, buffered, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		f(conn, buffered.Reader, r)
	})
}

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !done(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("still waiting for %s", what)
		}
	}
}
