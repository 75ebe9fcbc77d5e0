package main

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/bounded"
	"github.com/shoal-dev/shoal/internal/testutil/size"
)

// unlimited is a rules file for tests that aren't about the limit.
const unlimited = "rules: {api: 100000/day}"

func TestRequestsPassUnchanged(t *testing.T) {
	const forwarded = "Forwarded: for=a\r\nX-Forwarded-For: a, b\r\nX-Forwarded-Host: c\r\nX-Forwarded-Proto: https\r\nX-Forwarded-Ssl: on\r\nX-Real-Ip: d\r\nX_forwarded_for: e"
	// The rule counts by Host, so that a request needs no other header.
	s := startSite(t, http.HandlerFunc(echo), unlimited, "-proxy=api/header/Host")
	for _, tt := range []struct{ request, want string }{
		{get, "GET shop.example / map[] ."},
		{"GET /?a=1;b=2&c=%zz HTTP/1.1", " /?a=1;b=2&c=%zz map[]"},
		{"GET //a/../b/? HTTP/1.1", " //a/../b/? map[]"},
		{"GET /a%2Fb%41/c,d HTTP/1.1", " /a%2Fb%41/c,d map[]"},
		{"GET /a%2Fb|é HTTP/1.1", " /a%2Fb%7C%C3%A9 map[]"},
		{"GET http://other.example/a HTTP/1.1", "GET other.example /a map[]"},
		{get + "\r\n" + forwarded, "map[Forwarded:[for=a] X-Forwarded-For:[a, b] X-Forwarded-Host:[c] X-Forwarded-Proto:[https] X-Forwarded-Ssl:[on] X-Real-Ip:[d] X_forwarded_for:[e]]"},
		{get + "\r\nConnection: X-User, Keep-Alive\r\nKeep-Alive: timeout=5\r\nX-User: ann", "map[X-User:[ann]]"},
		{get + "\r\nConnection: Upgrade\r\nUpgrade: WebSocket", "map[Connection:[Upgrade] Upgrade:[WebSocket]]"},
		{get + "\r\nConnection: Upgrade\r\nUpgrade: h2c", "map[]"},
		{get + "\r\nConnection: Upgrade\r\nUpgrade: websocket, h2c", "map[]"},
		{get + "\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nUpgrade: h2c", "Upgrade:[websocket]]"},
	} {
		s.ask(tt.request).expectBody(http.StatusOK, tt.want)
	}
	withBody := s.ask(get, "Connection: Upgrade", "Upgrade: websocket", "Content-Length: 4")
	fmt.Fprint(withBody, "body")
	withBody.expectBody(http.StatusOK, "map[Content-Length:[4]] body.")
	if response := s.ask("OPTIONS * HTTP/1.1").expect(http.StatusOK); response.Header.Get("RateLimit") == "" {
		t.Error("the sidecar has answered OPTIONS * by itself")
	}

	direct := startSite(t, http.HandlerFunc(echo), unlimited, "-proxy=api -hops=0")
	direct.ask(get, forwarded, "X.Forwarded.For: f", "X~Real~IP: g", "SCRIPT_NAME: /h", "PATH_INFO: /i").expectBody(http.StatusOK, "map[X-Forwarded-For:[127.0.0.1] X-Forwarded-Host:[shop.example] X-Forwarded-Proto:[http]]")
}

func TestNoContentTypeIsGuessed(t *testing.T) {
	s := startSite(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusEarlyHints)
		w.Header()["Content-Type"] = nil
		fmt.Fprint(w, "<html>")
	}), unlimited, "-proxy=api -hops=0")
	c := s.ask(get)
	c.expect(http.StatusEarlyHints)
	if got := c.expect(http.StatusOK).Header["Content-Type"]; got != nil {
		t.Errorf("Content-Type = %q, want none", got)
	}
}

// The application returns each byte as it arrives: in a WebSocket, and in a response that begins
// before its upload has ended.
func TestBothDirectionsStream(t *testing.T) {
	s := startSite(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn, buffered, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		if r.Method == http.MethodGet {
			fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		} else {
			fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nContent-Length: 24576\r\n\r\n")
		}
		io.Copy(conn, buffered.Reader)
	}), unlimited, "-proxy=api -hops=0")
	for request, status := range map[string]int{
		get + "\r\nConnection: Upgrade\r\nUpgrade: websocket": http.StatusSwitchingProtocols,
		"POST / HTTP/1.1\r\nContent-Length: 24576":            http.StatusOK,
	} {
		c := s.ask(request)
		c.expect(status)
		for _, letter := range "abc" {
			part, got := strings.Repeat(string(letter), 8192), make([]byte, 8192)
			fmt.Fprint(c, part)
			if _, err := io.ReadFull(c.reader, got); err != nil || string(got) != part {
				t.Fatalf("%q: received %.10q, %v; want %.10q", request, got, err, part)
			}
		}
	}
}

// An application refuses a large upload, and closes the connection without reading it, as gunicorn
// does. The client gets that refusal.
func TestEarlyRefusalOfAnUpload(t *testing.T) {
	s := startSite(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		conn, _, _ := http.NewResponseController(w).Hijack()
		fmt.Fprint(conn, "HTTP/1.1 413 Too Large\r\nContent-Length: 4\r\nConnection: close\r\n\r\nless")
		conn.Close()
	}), unlimited, "-proxy=api -hops=0")
	body := make([]byte, 8<<20)
	for range 100 {
		c := s.ask("POST / HTTP/1.1", fmt.Sprint("Content-Length: ", len(body)))
		go c.Write(body)
		c.expectBody(http.StatusRequestEntityTooLarge, "less")
		c.Close()
	}
}

// The API's server cuts a connection off after 10 s. The proxy does that only to an idle client.
func TestSlowClientsFinish(t *testing.T) {
	size.Long(t)
	t.Parallel()
	const length = 64 << 20 // more than the sockets buffer
	s := startSite(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			w.Write(make([]byte, length))
			return
		}
		echo(w, r)
	}), unlimited, "-proxy=api -hops=0")
	download, upload := s.ask(get), s.ask("POST / HTTP/1.1", "Content-Length: 4")
	idle := s.ask("PUT / HTTP/1.1")
	time.Sleep(15 * time.Second)
	if _, err := io.ReadAll(idle); err != nil {
		t.Errorf("reading an idle connection: %v, want it closed", err)
	}
	fmt.Fprint(upload, "late")
	upload.expectBody(http.StatusOK, "late.")
	if n, err := io.Copy(io.Discard, download.expect(http.StatusOK).Body); n != length {
		t.Errorf("downloaded %d bytes (error %v), want %d", n, err, length)
	}
}

// The application keeps its connections open, and sends a body after HEAD, as Django under gunicorn
// does. No other request gets that body for its response.
func TestNoTwoRequestsShareAConnection(t *testing.T) {
	const forged = "HTTP/1.1 418 Forged\r\nContent-Length: 0\r\n\r\n"
	var requests, closed atomic.Int64
	s := startSite(t, rawApp(func(conn net.Conn, rest io.Reader, r *http.Request) {
		defer closed.Add(1)
		fmt.Fprint(conn, "HTTP/1.1 204 No Content\r\n\r\n")
		if _, err := http.ReadRequest(bufio.NewReader(rest)); err == nil {
			fmt.Fprint(conn, forged)
		}
	}), unlimited, "-proxy=api -hops=0")
	for _, method := range []string{"GET", "HEAD", "OPTIONS", "POST", "PUT", "DELETE"} {
		for _, header := range []string{"Accept: */*", "Content-Length: 0", "Connection: Upgrade\r\nUpgrade: websocket"} {
			s.ask(method+" / HTTP/1.1", header).expect(http.StatusNoContent)
			s.ask(get).expect(http.StatusNoContent)
			requests.Add(2)
		}
	}
	await(t, "a closed connection for each request", func() bool { return closed.Load() == requests.Load() })
}

// A request that crashes its handler runs once.
func TestNoRequestIsRepeated(t *testing.T) {
	var crashes atomic.Int64
	s := startSite(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/crash" {
			crashes.Add(1)
			panic(http.ErrAbortHandler)
		}
	}), unlimited, "-proxy=api -hops=0")
	s.ask(get).expect(http.StatusOK)
	s.ask("GET /crash HTTP/1.1").expect(http.StatusBadGateway)
	if n := crashes.Load(); n != 1 {
		t.Errorf("the request has run %d times, want 1", n)
	}
}

// A reset frees the sidecar's port at once, but would drop what the application hasn't read yet.
func TestOnlyAConnectionWithoutAnUploadIsReset(t *testing.T) {
	ends := make(chan error)
	s := startSite(t, rawApp(func(conn net.Conn, rest io.Reader, _ *http.Request) {
		fmt.Fprint(conn, "HTTP/1.1 204 No Content\r\n\r\n")
		_, err := io.Copy(io.Discard, rest)
		ends <- err
	}), unlimited, "-proxy=api -hops=0")
	for request, wantReset := range map[string]bool{
		get:                                    true,
		"POST / HTTP/1.1\r\nContent-Length: 4": false,
		get + "\r\nConnection: Upgrade\r\nUpgrade: websocket": false,
	} {
		s.ask(request).expect(http.StatusNoContent)
		if err := <-ends; (err != nil) != wantReset {
			t.Errorf("%q: the connection ends with %v, want a reset: %t", request, err, wantReset)
		}
	}
}

// The transport reads a body once more after its end, when net/http may have closed it.
func TestCompleteUploadIsNotReadAgain(t *testing.T) {
	body, sender := io.Pipe()
	u := &upload{body: body}
	sender.Close()
	io.ReadAll(u)
	body.Close()
	if n, err := io.Copy(io.Discard, u); err != nil {
		t.Errorf("Copy() = %d, %v; want no error", n, err)
	}
}

func TestApplicationIsDown(t *testing.T) {
	direct := startSite(t, http.HandlerFunc(echo), unlimited, "-proxy=api -hops=0")
	direct.app.Close()
	direct.ask(get).expect(http.StatusBadGateway)

	s := startSite(t, http.HandlerFunc(echo), unlimited, "-proxy=api/header/Host")
	s.app.Close()
	for range 3 * bounded.RecordsPerMinute {
		if got, _ := io.ReadAll(s.ask(get)); len(got) > 0 {
			t.Fatalf("the front proxy receives %q, want a closed connection", got)
		}
	}
	if n := strings.Count(s.log.String(), "the application doesn't answer"); n < 1 || n > bounded.RecordsPerMinute {
		t.Errorf("%d warnings, want 1 to %d:\n%s", n, bounded.RecordsPerMinute, s.log)
	}
}
