package outgoing_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"testing"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/outgoing"
)

// serveHTTP starts a provider, and returns the transport of net/http that leads to it.
func serveHTTP(t *testing.T, provider http.HandlerFunc) http.RoundTripper {
	listener := bufconn.Listen(1 << 16)
	server := &http.Server{Handler: provider}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	return &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return listener.DialContext(ctx) }}
}

// Each call waits a minute for its turn, and then has 20 s for its response.
func TestTimeoutBeginsAtTheTurn(t *testing.T) {
	const s = time.Second
	for name, tt := range map[string]struct {
		header, body time.Duration // the provider's work before each
		timesOut     bool
	}{
		"in time":       {header: 10 * s, body: 9 * s},
		"a late header": {header: 21 * s, timesOut: true},
		"a late body":   {header: 10 * s, body: 11 * s, timesOut: true},
	} {
		withNode(t, func(t *testing.T, node *cluster.Node) {
			transport := workerTransport(node, bucket.MustRule("provider", "1/minute"))
			transport.Base = serveHTTP(t, func(w http.ResponseWriter, r *http.Request) {
				_ = working(tt.header)(r.Context())
				_ = http.NewResponseController(w).Flush()
				_ = working(tt.body)(r.Context())
			})
			_, _ = node.Take(t.Context(), transport.Rule, "provider", 1)
			began := time.Now()
			w, err := (&http.Client{Transport: transport}).Get("http://provider")
			if err == nil {
				defer w.Body.Close()
				_, err = io.ReadAll(w.Body)
			}
			_, isUnsent := errors.AsType[*outgoing.WaitError](err)
			want := time.Minute + min(tt.header+tt.body, 20*s)
			if os.IsTimeout(err) != tt.timesOut || isUnsent || time.Since(began) != want {
				t.Errorf("%s: Get() = %v after %v, want a timeout: %t, after %v", name, err, time.Since(began), tt.timesOut, want)
			}
		})
	}
}

// The timeout frees the slot of a response that nobody closes, but not that of an open connection.
func TestTimeoutEndsWithAnUpgrade(t *testing.T) {
	for status, isOpen := range map[string]bool{"200 OK": false, "101 Switching Protocols": true} {
		withNode(t, func(t *testing.T, node *cluster.Node) {
			transport := workerTransport(node, bucket.MustRule("provider", "1/second"))
			transport.Concurrent = bucket.MustRule("connections", "1 concurrent")
			transport.Base = serveHTTP(t, func(w http.ResponseWriter, _ *http.Request) {
				conn, _, _ := http.NewResponseController(w).Hijack()
				defer conn.Close()
				_, _ = io.WriteString(conn, "HTTP/1.1 "+status+"\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n")
				_, _ = io.Copy(conn, conn)
			})
			hasFreeSlot := func() bool {
				release, d, _ := node.Acquire(t.Context(), transport.Concurrent, "provider")
				release()
				return d.Allowed
			}
			w, err := (&http.Client{Transport: transport}).Get("http://provider")
			setup.Must(t, err)
			time.Sleep(time.Minute)
			if hasFreeSlot() == isOpen {
				t.Errorf("%s: a slot is free after a minute: %t, want %t", status, isOpen, !isOpen)
			}
			if isOpen {
				_, _ = io.WriteString(w.Body.(io.Writer), "ping")
				if _, err := io.ReadFull(w.Body, make([]byte, 4)); err != nil {
					t.Errorf("%s: reading after a minute: %v", status, err)
				}
			}
			if _ = w.Body.Close(); !hasFreeSlot() {
				t.Errorf("%s: no slot is free after Close", status)
			}
		})
	}
}
