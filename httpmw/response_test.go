package httpmw_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// There are many ways to send the header of a response.
func TestOnlyStatusSeesTheFinalStatus(t *testing.T) {
	for name, x := range map[string]struct {
		handler http.HandlerFunc
		status  int // the argument of the function given to OnlyStatus
	}{
		"nothing":     {func(http.ResponseWriter, *http.Request) {}, 200},
		"a body":      {func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "x") }, 200},
		"a string":    {func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "x"); w.WriteHeader(500) }, 200},
		"a header":    {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(404) }, 404},
		"two headers": {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(201); w.WriteHeader(500) }, 201},
		"early hints": {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(103); w.WriteHeader(204) }, 204},
		"a flush":     {func(w http.ResponseWriter, _ *http.Request) { w.(http.Flusher).Flush(); w.WriteHeader(500) }, 200},
		"a controlled flush": {func(w http.ResponseWriter, _ *http.Request) {
			if err := http.NewResponseController(w).Flush(); err != nil {
				t.Error(err)
			}
		}, 200},
		"a copy": {func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.Copy(w, struct{ io.Reader }{strings.NewReader("x")})
		}, 200},
		"a panic": {func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, 500},
		"a panic after the header": {func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(202)
			panic(http.ErrAbortHandler)
		}, 202},
	} {
		for _, charged := range []bool{true, false} {
			rule := bucket.MustRule("rule", "5/hour")
			node := newNode(t)
			calls := 0
			h := newLimit(node, rule, everybody, logTo(t.Output()), httpmw.CostAfter(func(status int, _ http.Header) int64 {
				calls++
				if status != x.status {
					t.Errorf("%s: CostAfter got status %d, want %d", name, status, x.status)
				}
				if charged {
					return 1
				}
				return 0
			}))(x.handler)
			w := httptest.NewRecorder()
			func() {
				defer func() {
					if got := recover(); (got != nil) != strings.Contains(name, "panic") {
						t.Errorf("%s: recover() = %v, want a panic exactly if the handler panics", name, got)
					}
				}()
				h.ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
			}()
			want := int64(5)
			if isUnseen := name == "nothing" || name == "a panic"; charged || isUnseen {
				want = 4
			}
			if left := remaining(t, node, rule, "everybody"); calls != 1 || left != want || !strings.Contains(w.Header().Get("RateLimit"), fmt.Sprintf("r=%d", want)) {
				t.Errorf("%s, charged %t: %d calls, %d tokens are left, %v; want 1 call and %d tokens", name, charged, calls, left, w.Header(), want)
			}
		}
	}
}

// The refund comes before the client has the header, also for a response that is streamed.
func TestOnlyStatusWithAStream(t *testing.T) {
	hang := make(chan bool)
	h := newLimit(newNode(t), bucket.MustRule("rule", "1/hour"), everybody, httpmw.CostAfter(func(_ int, h http.Header) int64 { return int64(len(h.Get("X-Charge"))) }))(
		http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			c := http.NewResponseController(w)
			if err := errors.Join(c.SetWriteDeadline(time.Time{}), c.Flush()); err != nil {
				t.Error(err)
			}
			<-hang
		}))
	server := httptest.NewServer(h)
	defer server.Close()
	defer close(hang)
	for range 3 {
		response, err := server.Client().Get(server.URL)
		setup.Must(t, err)
		defer response.Body.Close()
		if response.StatusCode != 200 || response.Header.Get("RateLimit") != `"1 per 1 hour";r=1;t=0` {
			t.Errorf("response = %d %v, want 200 with RateLimit r=1;t=0", response.StatusCode, response.Header)
		}
	}
}

// The handler gets an error if the original writer can't hijack.
func TestNoHijack(t *testing.T) {
	h := newLimit(newNode(t), bucket.MustRule("rule", "5/hour"), everybody, httpmw.OnlyStatus(http.StatusUnauthorized))(
		http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if _, _, err := http.NewResponseController(w).Hijack(); !errors.Is(err, http.ErrNotSupported) {
				t.Errorf("Hijack() = %v, want ErrNotSupported", err)
			}
			w.WriteHeader(http.StatusNotImplemented)
		}))
	if w := send(h, "GET", "/"); w.Code != http.StatusNotImplemented {
		t.Errorf("GET / = %d, want 501", w.Code)
	}
}

// A copy arrives whole, with the fields. As with net/http, a copy that fails before its first byte
// leaves the status open.
func TestCopyToTheResponse(t *testing.T) {
	for _, body := range []string{"", "short", strings.Repeat("long", 1000)} {
		server := httptest.NewServer(httpmw.New(newNode(t), everybody).Rule("rule", "9/hour").Wrap(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if n, _ := w.(io.ReaderFrom).ReadFrom(io.MultiReader(strings.NewReader(body), iotest.ErrReader(errDown))); n == 0 {
				w.WriteHeader(http.StatusBadGateway)
			}
		})))
		defer server.Close()
		response, err := server.Client().Get(server.URL)
		setup.Must(t, err)
		defer response.Body.Close()
		got, err := io.ReadAll(response.Body)
		if string(got) != body || err != nil || response.Header.Get("RateLimit") == "" || (response.StatusCode == 502) != (body == "") {
			t.Errorf("%d bytes: got %d %v with %d bytes, %v; want the whole body, RateLimit, and 502 exactly for an empty body", len(body), response.StatusCode, response.Header, len(got), err)
		}
	}
}

// unwrapping is the writer of an outer layer that leaves all optional methods to
// http.ResponseController.
type unwrapping struct{ http.ResponseWriter }

func (w unwrapping) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func TestFlushThroughAnOuterLayer(t *testing.T) {
	h := httpmw.New(newNode(t), everybody).Rule("rule", "9/hour").Wrap(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		c := http.NewResponseController(w)
		if err := errors.Join(c.SetWriteDeadline(time.Time{}), c.Flush()); err != nil {
			t.Error(err)
		}
	}))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { h.ServeHTTP(unwrapping{w}, r) }))
	defer server.Close()
	response, err := server.Client().Get(server.URL)
	setup.Must(t, err)
	defer response.Body.Close()
	if response.Header.Get("RateLimit") == "" {
		t.Errorf("header = %v, want RateLimit in it", response.Header)
	}
}

// These outer layers have one optional method, and leave the other to http.ResponseController.
type (
	flushingLayer  struct{ unwrapping }
	hijackingLayer struct{ unwrapping }
)

func (w flushingLayer) Flush() { w.ResponseWriter.(http.Flusher).Flush() }

func (w hijackingLayer) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return w.ResponseWriter.(http.Hijacker).Hijack()
}

// Whichever methods an outer layer has, the controller doesn't get past the middleware.
func TestControllerThroughEveryOuterLayer(t *testing.T) {
	layers := map[string]func(http.ResponseWriter) http.ResponseWriter{
		"none":   func(w http.ResponseWriter) http.ResponseWriter { return w },
		"Unwrap": func(w http.ResponseWriter) http.ResponseWriter { return unwrapping{w} },
		"Flush":  func(w http.ResponseWriter) http.ResponseWriter { return flushingLayer{unwrapping{w}} },
		"Hijack": func(w http.ResponseWriter) http.ResponseWriter { return hijackingLayer{unwrapping{w}} },
	}
	methods := map[string]func(*http.ResponseController) error{
		"Flush": (*http.ResponseController).Flush,
		"Hijack": func(c *http.ResponseController) error {
			conn, _, err := c.Hijack()
			if err != nil {
				return err
			}
			return conn.Close()
		},
	}
	for layerName, layer := range layers {
		for methodName, method := range methods {
			t.Run(methodName+" through "+layerName, func(t *testing.T) {
				var isSettled atomic.Bool
				cost := httpmw.CostAfter(func(int, http.Header) int64 { isSettled.Store(true); return 1 })
				wasNoticed := make(chan bool, 1)
				h := httpmw.New(newNode(t), everybody, logTo(t.Output())).Rule("rule", "9/hour", cost).Wrap(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					wasNoticed <- method(http.NewResponseController(w)) == nil && isSettled.Load()
				}))
				server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { h.ServeHTTP(layer(w), r) }))
				defer server.Close()
				if response, err := server.Client().Get(server.URL); err == nil { // a hijacked connection has no response
					response.Body.Close()
				}
				if !<-wasNoticed {
					t.Error("the call has failed, or the middleware hasn't noticed it")
				}
			})
		}
	}
}
