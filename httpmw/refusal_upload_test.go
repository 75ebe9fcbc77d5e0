package httpmw_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// closingRequests make net/http close the connection right after the response.
var closingRequests = map[string]string{
	"HTTP/1.0":          "POST / HTTP/1.0",
	"Connection: close": "POST / HTTP/1.1\r\nConnection: close",
	"Expect":            "POST / HTTP/1.1\r\nExpect: 100-continue",
}

// hideWriter stands for a logger whose writer has Hijack, but no Unwrap.
func hideWriter(next http.Handler) http.Handler {
	type hidden struct {
		http.ResponseWriter
		http.Hijacker
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(hidden{w, w.(http.Hijacker)}, r)
	})
}

// observedListener reports when the server ends its side of a connection.
type observedListener struct {
	net.Listener
	ends chan connectionEnd
}

// connectionEnd is the first call of Close or CloseWrite.
type connectionEnd struct {
	isHalfClose bool
	bytesRead   int
}

func (l observedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &observedConn{TCPConn: conn.(*net.TCPConn), ends: l.ends}, nil
}

type observedConn struct {
	*net.TCPConn
	ends      chan connectionEnd
	bytesRead atomic.Int64 // net/http may read in another goroutine while it closes
}

func (c *observedConn) Read(p []byte) (int, error) {
	n, err := c.TCPConn.Read(p)
	c.bytesRead.Add(int64(n))
	return n, err
}

func (c *observedConn) CloseWrite() error {
	c.ends <- connectionEnd{true, int(c.bytesRead.Load())}
	return c.TCPConn.CloseWrite()
}

func (c *observedConn) Close() error {
	c.ends <- connectionEnd{false, int(c.bytesRead.Load())}
	return c.TCPConn.Close()
}

// serveOverTCP serves h until the end of the test.
func serveOverTCP(t *testing.T, h http.Handler) observedListener {
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	setup.Must(t, err)
	l := observedListener{tcp, make(chan connectionEnd, 100)}
	go http.Serve(l, h)
	t.Cleanup(func() { l.Close() })
	return l
}

// upload sends a request on a connection of its own, and returns the final response and its body.
func upload(t *testing.T, l net.Listener, head, body string) (*http.Response, string) {
	t.Helper()
	conn, err := net.Dial("tcp", l.Addr().String())
	setup.Must(t, err)
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	go fmt.Fprint(conn, head, "\r\nHost: a\r\n\r\n", body)
	responses := bufio.NewReader(conn)
	response, err := http.ReadResponse(responses, nil)
	if err == nil && response.StatusCode == http.StatusContinue {
		response, err = http.ReadResponse(responses, nil)
	}
	if err != nil {
		t.Fatalf("%q: %v", head, err)
	}
	text, _ := io.ReadAll(response.Body)
	return response, string(text)
}

// To close a socket with an unread body resets the connection, and a proxy takes that for a fault of
// the replica. So the server must half-close first, or have read the whole body.
func TestRefusalDoesNotResetAnUpload(t *testing.T) {
	t.Parallel()
	node := newNode(t)
	denying := func(opts ...httpmw.Option) http.Handler {
		return httpmw.New(node, everybody, opts...).Rule("none", "0/hour").Wrap(unserved(t))
	}
	refusedBy := func(f http.HandlerFunc) http.Handler {
		return denying(httpmw.Responses{Refused: func(w http.ResponseWriter, r *http.Request, _ httpmw.Refusal) { f(w, r) }})
	}
	closing := func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Connection", "close")
			next.ServeHTTP(w, r)
		})
	}
	large := strings.Repeat("x", 300_000)
	bodies := map[string]string{
		"\r\nContent-Length: 300000":     large,
		"\r\nTransfer-Encoding: chunked": fmt.Sprintf("%x\r\n%s\r\n0\r\n\r\n", len(large), large),
	}
	for name, tt := range map[string]struct {
		handler http.Handler
		header  string
		status  int
	}{
		"a denial":          {denying(), "", 429},
		"no key":            {httpmw.New(node, userKey, logTo(io.Discard)).Rule("user", "1/hour").Wrap(unserved(t)), "", 400},
		"no decision":       {httpmw.New(downNode{node}, everybody, logTo(io.Discard)).Rule("down", "1/hour").Wrap(unserved(t)), "", 503},
		"gRPC-Web":          {denying(), "\r\nContent-Type: application/grpc-web", 200},
		"Connect":           {denying(), "\r\nConnect-Protocol-Version: 1", 429},
		"Refused":           {refusedBy(http.NotFound), "", 404},
		"a silent Refused":  {refusedBy(func(http.ResponseWriter, *http.Request) {}), "", 429},
		"an outer limit":    {httpmw.New(node, everybody).Rule("outer", "1000/hour").Wrap(denying()), "", 429},
		"an outer close":    {closing(denying()), "", 429},
		"an outer deadline": {http.TimeoutHandler(denying(), time.Minute, ""), "", 429},
	} {
		for writer, h := range map[string]http.Handler{"plain writer": tt.handler, "hidden writer": hideWriter(tt.handler)} {
			t.Run(name+", "+writer, func(t *testing.T) {
				for request, head := range closingRequests {
					for framing, body := range bodies {
						if request == "HTTP/1.0" && body != large { // it has no chunks
							continue
						}
						l := serveOverTCP(t, h)
						if response, _ := upload(t, l, head+tt.header+framing, body); response.StatusCode != tt.status {
							t.Errorf("%s, %q: status = %d, want %d", request, framing, response.StatusCode, tt.status)
						}
						if end := <-l.ends; !end.isHalfClose && end.bytesRead < len(body) {
							t.Errorf("%s, %q: the server closes after %d bytes", request, framing, end.bytesRead)
						}
					}
				}
			})
		}
	}
}

// A denied client announces bodies, and withholds them. It gets its refusals, and keeps no slot of an
// outer limit.
func TestRefusalDoesNotWaitForTheBody(t *testing.T) {
	limits := httpmw.New(newNode(t), everybody)
	h := limits.Rule("slots", "1 concurrent").Wrap(limits.Rule("none", "0/hour").Wrap(unserved(t)))
	for request, head := range closingRequests {
		for _, length := range []int{10, 20_000, 8 << 20} {
			l := serveOverTCP(t, h)
			if _, body := upload(t, l, fmt.Sprint(head, "\r\nContent-Length: ", length), ""); !strings.Contains(body, "0 per 1 hour") {
				t.Errorf("%s, %d bytes: body = %q, want a denial by the inner limit", request, length, body)
			}
			if end := <-l.ends; !end.isHalfClose {
				t.Errorf("%s, %d bytes: the server closes at once", request, length)
			}
		}
	}
}

// A refusal closes no connection that net/http would keep.
func TestRefusalKeepsAConnectionAlive(t *testing.T) {
	l := serveOverTCP(t, httpmw.New(newNode(t), everybody).Rule("none", "0/hour").Wrap(unserved(t)))
	if response, _ := upload(t, l, "POST / HTTP/1.1\r\nContent-Length: 4", "body"); response.Close {
		t.Error("the server closes the connection")
	}
}

// The functions of Responses can read the body, and Refused can hijack the connection.
func TestResponsesGetTheBody(t *testing.T) {
	read := func(r io.Reader) string {
		body, _ := io.ReadAll(io.LimitReader(r, 4))
		return "got " + string(body)
	}
	for name, responses := range map[string]httpmw.Responses{
		"Message": {Message: func(r *http.Request, _ httpmw.Refusal) string { return read(r.Body) }},
		"Refused": {Refused: func(w http.ResponseWriter, r *http.Request, _ httpmw.Refusal) { fmt.Fprint(w, read(r.Body)) }},
		"Hijack": {Refused: func(w http.ResponseWriter, _ *http.Request, _ httpmw.Refusal) {
			conn, buffered, _ := http.NewResponseController(w).Hijack()
			defer conn.Close()
			fmt.Fprint(conn, "HTTP/1.1 429 Too Many Requests\r\n\r\n", read(buffered))
		}},
	} {
		limited := httpmw.New(newNode(t), everybody, responses).Rule("none", "0/hour").Wrap(unserved(t))
		for _, h := range []http.Handler{limited, hideWriter(limited)} {
			_, body := upload(t, serveOverTCP(t, h), "POST / HTTP/1.0\r\nContent-Length: 8", "bodyrest")
			if !strings.Contains(body, "got body") {
				t.Errorf("%s: body = %q, want it to quote the request's", name, body)
			}
		}
	}
}

// nginx gives up a server whose response has over 4 kB of headers.
func TestNoRequestInflatesTheHeaderOfARefusal(t *testing.T) {
	const maxBytes = 2048
	quotePath := httpmw.Responses{Message: func(r *http.Request, _ httpmw.Refusal) string { return "too many requests for " + r.URL.Path }}
	h := httpmw.New(newNode(t), userKey, quotePath, logTo(io.Discard)).Rule("none", "0/hour").Wrap(unserved(t))
	for _, length := range []int{200, 1000, 5000} {
		long := strings.Repeat("é", length/2)
		for _, contentType := range []string{"application/grpc", "application/grpc+" + long, "application/grpc-web;" + long, "application/connect+" + long, long} {
			for _, user := range []string{"", long} {
				w := send(h, "POST", "/"+long, "Content-Type", contentType, "X-User", user, "Accept", long, "Origin", long)
				if size := headerSize(w); size > maxBytes {
					t.Errorf("%d bytes in each field, Content-Type %.25q: the header has %d bytes, want at most %d", length, contentType, size, maxBytes)
				}
				if w.Code == http.StatusOK && w.Header().Get("Grpc-Status") == "" && !strings.Contains(w.Body.String(), `"error"`) {
					t.Errorf("Content-Type %.25q: the response is no refusal", contentType)
				}
			}
		}
	}
}

func headerSize(w *httptest.ResponseRecorder) int {
	var header strings.Builder
	w.Header().Write(&header)
	return header.Len()
}
