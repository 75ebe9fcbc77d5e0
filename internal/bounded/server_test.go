package bounded

import (
	"bufio"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const (
	get       = "GET / HTTP/1.1\r\nHost: a\r\n\r\n"
	largePost = "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9000000\r\n\r\n" // without its body
)

// pipes is a listener for connections in memory.
type pipes struct {
	net.Listener
	conns chan net.Conn
	close func()
}

func (p pipes) Accept() (net.Conn, error) {
	if c, ok := <-p.conns; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (p pipes) Close() error {
	p.close()
	return nil
}

// serve starts a server for n connections. dial connects, and sends a text.
func serve(t *testing.T, n int, handler http.HandlerFunc) (dial func(text string) net.Conn) {
	conns := make(chan net.Conn, 100)
	server := HTTPServer(handler, slog.New(slog.DiscardHandler))
	go server.Serve(Listener(pipes{conns: conns, close: sync.OnceFunc(func() { close(conns) })}, n))
	t.Cleanup(func() {
		server.Close()
		time.Sleep(time.Second) // net/http lingers after a refusal
	})
	return func(text string) net.Conn {
		client, c := net.Pipe()
		t.Cleanup(func() { client.Close() })
		conns <- c
		go io.WriteString(client, text)
		synctest.Wait()
		return client
	}
}

func readBody(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) }

// status returns the status of the next response, or 0 if the connection has ended.
func status(c net.Conn) int {
	response, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return 0
	}
	return response.StatusCode
}

// However strangers hold their connections, they displace only each other.
func TestQuietestConnectionIsEvicted(t *testing.T) {
	for _, text := range []string{"", "GET / HT", "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n", largePost, get} {
		synctest.Test(t, func(t *testing.T) {
			dial, began := serve(t, 3, readBody), time.Now()
			busy, first := dial(""), dial(text)
			for range 10 {
				go io.WriteString(busy, get)
				if status(busy) != http.StatusOK {
					t.Fatalf("%q: a connection in use was closed", text)
				}
				dial(text)
			}
			if status(first) != 0 || status(dial(get)) != http.StatusOK || time.Since(began) > 0 {
				t.Errorf("%q: no room was made at once", text)
			}
		})
	}
}

// net/http lingers after it has answered a request whose body it hasn't read.
func TestLingeringConnectionIsEvictedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dial, began := serve(t, 1, func(http.ResponseWriter, *http.Request) {}), time.Now()
		status(dial(largePost))
		synctest.Wait()
		if got := status(dial(get)); got != http.StatusOK || time.Since(began) > 0 {
			t.Errorf("GET = %d after %v, want 200 at once", got, time.Since(began))
		}
	})
}

func TestEvictedConnectionCountsUntilItsWorkEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var started atomic.Int64
		finish := make(chan struct{})
		dial := serve(t, 3, func(http.ResponseWriter, *http.Request) {
			started.Add(1)
			<-finish
		})
		for range 10 {
			dial(get)
		}
		time.Sleep(time.Hour)
		if started.Load() != 3 {
			t.Errorf("%d handlers started, want 3", started.Load())
		}
		close(finish)
		if got := status(dial(get)); got != http.StatusOK {
			t.Errorf("GET after the handlers finished = %d, want 200", got)
		}
	})
}

// A handler that hangs doesn't keep the listener from accepting other connections.
func TestEvictionGoesOnPastAHungHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dial, began := serve(t, 2, func(_ http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPut {
				<-t.Context().Done()
			}
		}), time.Now()
		dial("PUT / HTTP/1.1\r\nHost: a\r\n\r\n")
		dial("")
		if got := status(dial(get)); got != http.StatusOK || time.Since(began) != evictionTimeout {
			t.Errorf("GET = %d after %v, want 200 after %v", got, time.Since(began), evictionTimeout)
		}
	})
}

func TestSlowConnectionsEnd(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"":         readTimeout,
		"GET / HT": readTimeout,
		"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n": readTimeout,
		get: idleTimeout,
	} {
		synctest.Test(t, func(t *testing.T) {
			c, began := serve(t, 1, readBody)(text), time.Now()
			_ = c.SetReadDeadline(began.Add(time.Hour))
			_, _ = io.Copy(io.Discard, c)
			if got := time.Since(began); got.Truncate(time.Second) != want {
				t.Errorf("%q ends after %v, want %v", text, got, want)
			}
		})
	}
}

// The time for a write doesn't include the time of the handler.
func TestClientThatDoesNotReadIsDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dial := serve(t, 2, func(http.ResponseWriter, *http.Request) { time.Sleep(time.Hour) })
		reads, lazy := dial(get), dial(get)
		if got := status(reads); got != http.StatusOK {
			t.Errorf("GET by a client that reads = %d, want 200", got)
		}
		time.Sleep(writeTimeout + time.Second)
		if status(lazy) != 0 {
			t.Error("the server still writes")
		}
	})
}

func TestHeadersAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dial := serve(t, 2, readBody)
		for size, want := range map[int]int{60 << 10: http.StatusOK, 70 << 10: http.StatusRequestHeaderFieldsTooLarge} {
			if got := status(dial("GET / HTTP/1.1\r\nHost: a\r\nA: " + strings.Repeat("x", size) + "\r\n\r\n")); got != want {
				t.Errorf("GET with a header of %d bytes = %d, want %d", size, got, want)
			}
		}
	})
}
