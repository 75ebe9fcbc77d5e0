//go:build programs

package sidecar

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// A mock is a sidecar whose test reads each call and chooses the reply, on a stream or over plain HTTP.
type mock struct {
	t      *testing.T
	server *httptest.Server
	calls  chan *mockCall

	mu      sync.Mutex
	upgrade http.HandlerFunc // answers POST /stream
	streams []net.Conn
}

type mockCall struct {
	t       *testing.T
	path    string
	body    fields
	arrived time.Time

	stream  net.Conn // nil over plain HTTP
	number  int      // on the stream
	respond chan http.HandlerFunc
	request context.Context // ends when the client hangs up
}

// A mockReply has the fields of the sidecar's replies that the clients may rely on.
type mockReply struct {
	status  int
	headers map[string]string
	answer  string
}

func decisionReply(status int, retryAfter any, more string) mockReply {
	answer := fmt.Sprintf(`{"allowed":%t,"reason":"limit","limit":"1/second","retry_after":%v,"degraded":false,"free":false,%s}`, status == 200, retryAfter, more)
	return mockReply{status, map[string]string{}, answer}
}

func allowedReply(receipt string) mockReply {
	return decisionReply(200, 0, fmt.Sprintf(`"delay":0,"receipt":%q`, receipt))
}

func slotReply(slot string) mockReply {
	return decisionReply(200, 0, fmt.Sprintf(`"delay":0,"slot":%q`, slot))
}

// ticketReply books a turn in delay seconds, which the client should claim after retryAfter seconds.
func ticketReply(ticket string, delay, retryAfter float64) mockReply {
	return decisionReply(202, retryAfter, fmt.Sprintf(`"delay":%v,"receipt":%q`, delay, ticket))
}

// deniedReply takes a number of seconds, or "null". It has no Retry-After, which the client must then add.
func deniedReply(retryAfter any) mockReply { return decisionReply(429, retryAfter, `"delay":0`) }

func problemReply(status int, field string) mockReply {
	return mockReply{status, map[string]string{}, fmt.Sprintf(`{"title":"Problem","status":%d,"detail":"%s: wrong","field":%q}`, status, field, field)}
}

func unavailableReply() mockReply { return problemReply(503, "") }
func doneReply() mockReply        { return mockReply{200, map[string]string{}, "{}"} }

// mockPath keeps out late calls from the clients of other tests, whose server had the same port.
const mockPath = "/mock"

// startMock starts a mock, which keeps its port until the end of owner.
func startMock(t, owner *testing.T, w way) *mock {
	m := &mock{t: t, calls: make(chan *mockCall, 1000), upgrade: http.NotFound}
	if w == overStream {
		m.upgrade = m.serveStream
	}
	m.server = httptest.NewServer(http.StripPrefix(mockPath, http.HandlerFunc(m.serve)))
	t.Cleanup(m.closeConnections)
	owner.Cleanup(func() {
		m.closeConnections()
		m.server.Close()
	})
	return m
}

func (m *mock) setUpgrade(upgrade http.HandlerFunc) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.upgrade = upgrade
}

func (m *mock) closeConnections() {
	m.server.CloseClientConnections()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, conn := range m.streams {
		conn.Close()
	}
}

func (m *mock) serve(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // a failure shows as a call without fields
	if r.URL.Path == "/stream" {
		m.mu.Lock()
		upgrade := m.upgrade
		m.mu.Unlock()
		upgrade(w, r)
		return
	}
	call := &mockCall{path: r.URL.Path, request: r.Context(), respond: make(chan http.HandlerFunc, 1)}
	m.receive(call, body)
	select {
	case respond := <-call.respond:
		respond(w, r)
	case <-r.Context().Done():
	case <-m.t.Context().Done():
	}
}

func (m *mock) serveStream(w http.ResponseWriter, r *http.Request) {
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer conn.Close()
	m.mu.Lock()
	m.streams = append(m.streams, conn)
	m.mu.Unlock()
	io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: shoal\r\n\r\n")
	for lines, number := bufio.NewScanner(buffered), 0; lines.Scan(); number++ {
		path, body, _ := strings.Cut(lines.Text(), " ")
		m.receive(&mockCall{path: path, request: r.Context(), stream: conn, number: number}, []byte(body))
	}
}

func (m *mock) receive(call *mockCall, body []byte) {
	call.t, call.arrived = m.t, time.Now()
	_ = json.Unmarshal(body, &call.body) // a failure shows as a call without fields
	select {
	case m.calls <- call:
	case <-m.t.Context().Done():
	}
}

// next returns the next call, and ends the test unless that has one of these paths.
func (m *mock) next(paths ...string) *mockCall {
	m.t.Helper()
	select {
	case call := <-m.calls:
		for _, path := range paths {
			if call.path == path {
				return call
			}
		}
		m.t.Fatalf("the next call is %s %v, want %v", call.path, call.body, paths)
	case <-time.After(program.WaitTimeout):
		m.t.Fatalf("no call has come after %v, want %v", program.WaitTimeout, paths)
	}
	return nil
}

// quiet ends the test if a call comes within some time. A slow machine can hide such a call, but
// doesn't fail the test.
func (m *mock) quiet(period time.Duration) {
	m.t.Helper()
	select {
	case call := <-m.calls:
		m.t.Fatalf("the client has called %s %v, want no call", call.path, call.body)
	case <-time.After(period):
	}
}

// has checks some fields of the call. nil stands for a field that is left out.
func (c *mockCall) has(want fields) *mockCall {
	c.t.Helper()
	for name, value := range want {
		got, isThere := c.body[name]
		if fmt.Sprint(got) != fmt.Sprint(value) || isThere != (value != nil) {
			c.t.Fatalf("%s %v has the %s %v, want %v", c.path, c.body, name, got, value)
		}
	}
	return c
}

// hasWithin checks that a field is a number in a range.
func (c *mockCall) hasWithin(name string, least, most float64) *mockCall {
	c.t.Helper()
	if got, ok := c.body[name].(float64); !ok || got < least || got > most {
		c.t.Fatalf("%s %v has the %s %v, want %v to %v", c.path, c.body, name, c.body[name], least, most)
	}
	return c
}

// cameAfter checks that the client has paused since an earlier call.
func (c *mockCall) cameAfter(earlier *mockCall, want time.Duration) *mockCall {
	c.t.Helper()
	if got := c.arrived.Sub(earlier.arrived); got < want-timerTolerance {
		c.t.Errorf("%s came %v after %s, want at least %v", c.path, got, earlier.path, want)
	}
	return c
}

func (c *mockCall) reply(r mockReply) *mockCall {
	if c.stream != nil {
		headers, _ := json.Marshal(r.headers)
		fmt.Fprintf(c.stream, `{"call":%d,"status":%d,"headers":%s,"answer":%s}`+"\n", c.number, r.status, headers, r.answer)
		return c
	}
	c.respond <- func(w http.ResponseWriter, _ *http.Request) {
		for name, value := range r.headers {
			w.Header().Set(name, value)
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(r.status)
		io.WriteString(w, r.answer)
	}
	return c
}

// awaitHangUp ends the test unless the client closes the call's connection.
func (c *mockCall) awaitHangUp() {
	c.t.Helper()
	program.AwaitTrue(c.t, "the client to hang up on "+c.path, func() bool { return c.request.Err() != nil })
}

// hangUp sends some bytes in place of a reply, and closes the connection.
func (c *mockCall) hangUp(lastBytes string) *mockCall {
	if c.stream != nil {
		io.WriteString(c.stream, lastBytes)
		c.stream.Close()
		return c
	}
	c.respond <- func(w http.ResponseWriter, _ *http.Request) {
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			io.WriteString(conn, lastBytes)
			conn.Close()
		}
	}
	return c
}
