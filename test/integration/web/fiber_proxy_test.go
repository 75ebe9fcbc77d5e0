//go:build programs

package web

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	fiberv2 "github.com/gofiber/fiber/v2"
	"github.com/gofiber/fiber/v3"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/fibermw"
	"github.com/shoal-dev/shoal/examples/parts/fiber2"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// A client that has used up its limit forges addresses behind HAProxy. None of its requests passes,
// and neither the proxy nor a forged address is charged.
func TestFiberBehindHAProxy(t *testing.T) {
	rule, key := bucket.MustRule("api", "5/day"), httpmw.ClientIP(netip.MustParsePrefix("127.0.0.1/32"))
	for version, serve := range map[string]func(*cluster.Node, net.Listener){
		"v3": func(node *cluster.Node, listener net.Listener) {
			app := fiber.New()
			app.Use(fibermw.Middleware(httpmw.New(node, key).With(rule)), func(fiber.Ctx) error { return nil })
			_ = app.Listener(listener, fiber.ListenConfig{DisableStartupMessage: true})
		},
		"v2": func(node *cluster.Node, listener net.Listener) {
			app := fiberv2.New(fiberv2.Config{DisableStartupMessage: true})
			app.Use(fiber2.Limit(node, rule, fiber2.Address(key)), func(*fiberv2.Ctx) error { return nil })
			_ = app.Listener(listener)
		},
	} {
		t.Run(version, func(t *testing.T) {
			node := setup.Node(t, cluster.Config{})
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			setup.Must(t, err)
			defer listener.Close()
			go serve(node, listener)
			proxy := program.StartHAProxy(t, listener.Addr().String())

			const honest, chunked = "Content-Length: 0\r\n\r\n", "Transfer-Encoding: chunked\r\n"
			if got := countPassed(t, "127.0.0.2", proxy, honest); got != 5 {
				t.Fatalf("%d honest requests pass, want 5", got)
			}
			for name, rest := range map[string]string{
				"a forged line":         "X-Forwarded-For: FORGED\r\n" + honest,
				"an empty chunked body": chunked + "X-Forwarded-For: FORGED\r\n\r\n0\r\n\r\n",
				"a trailer":             chunked + "\r\n1\r\na\r\n0\r\nX-Forwarded-For: FORGED\r\n\r\n",
				"a declared trailer":    chunked + "Trailer: X-Forwarded-For\r\n\r\n1\r\na\r\n0\r\nX-Forwarded-For: FORGED\r\n\r\n",
			} {
				if got := countPassed(t, "127.0.0.2", proxy, rest); got != 0 {
					t.Errorf("%s: %d requests pass, want 0", name, got)
				}
			}
			for _, other := range []string{"127.0.0.1", "198.51.100.1"} {
				if d, err := node.Peek(t.Context(), rule, other, 0); err != nil || d.Remaining != 5 {
					t.Errorf("Peek(%s) = %d tokens, %v; want 5", other, d.Remaining, err)
				}
			}
			if got := countPassed(t, "127.0.0.3", proxy, honest); got != 5 {
				t.Errorf("%d requests of another client pass, want 5", got)
			}
		})
	}
}

// countPassed sends 100 requests from an address, and returns how many get 200. rest is what follows
// the Host header, with another address for FORGED each time.
func countPassed(t *testing.T, from, to, rest string) (passed int) {
	t.Helper()
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	for i := range 100 {
		conn, err := dialer.Dial("tcp", to)
		setup.Must(t, err)
		_, _ = io.WriteString(conn, "POST / HTTP/1.1\r\nHost: example.com\r\n"+strings.ReplaceAll(rest, "FORGED", fmt.Sprint("198.51.100.", i+1)))
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		conn.Close()
		setup.Must(t, err)
		if response.StatusCode == http.StatusOK {
			passed++
		}
	}
	return passed
}
