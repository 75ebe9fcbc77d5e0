//go:build programs

package sidecar

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// Caddy's directive uri replaces only the path of a request. The target a:http://127.0.0.1/x has no
// path, so Caddy asks the sidecar for http://127.0.0.1/x, and lets the client pass after any 2xx.
// The snippet and the sidecar each prevent that without the other.
func TestClientCannotChooseWhatCaddyAsks(t *testing.T) {
	app := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer app.Close()
	sidecar := startSidecars(t, 1, "rules: {api: 5/day, login: 5/day}")[0]
	const uri = "uri /auth/api"
	for _, tt := range []struct {
		name         string
		replacements []string
		refusal      int
	}{
		{"both", nil, http.StatusFound},
		// Without this header, the sidecar doesn't know that a proxy asks.
		{"only the snippet", []string{uri, uri + "\nheader_up -X-Forwarded-Uri"}, http.StatusFound},
		{"only the sidecar", []string{pathGuard(t), ""}, http.StatusBadRequest},
	} {
		t.Run(tt.name, func(t *testing.T) {
			sidecar.reset(t)
			url := proxy{"Caddy", caddy}.start(t, true, append(tt.replacements, "127.0.0.1:7480", sidecar.api, "127.0.0.1:3000", app.Listener.Addr().String())...)
			if got := count(7, func(int) int { return sendTarget(t, url, "/") }); got != "map[200:5 429:2]" {
				t.Errorf("status counts of honest requests = %s, want map[200:5 429:2]", got)
			}
			for _, target := range []string{
				"a:http://127.0.0.1/openapi.yaml",
				"a:http:/openapi.yaml",
				"http:http://127.0.0.1/openapi.yaml?a=/",
				"a:http://127.0.0.1/auth/login/header/X-Victim",
			} {
				for _, connection := range []string{"close", "X-Forwarded-Uri, X-Forwarded-Method"} {
					got := count(100, func(int) int {
						return sendTarget(t, url, target, "X-Victim: bob", "X-Forwarded-Uri: /", "Connection: "+connection)
					})
					if want := fmt.Sprintf("map[%d:100]", tt.refusal); got != want {
						t.Errorf("status counts of %s with Connection: %s = %s, want %s", target, connection, got, want)
					}
				}
			}
			if used := sidecar.used(t, "login", "bob"); used != 0 {
				t.Errorf("another key has used %d tokens of another rule, want 0", used)
			}
		})
	}
}

// HTTP/2 has no whole URLs. If the client's URL names the API's own address, Caddy sends its path.
func TestClientCannotChooseWhatCaddyAsksOverHTTP2(t *testing.T) {
	api := httptest.NewUnstartedServer(startAPI(t, bucket.MustRule("api", "1/day")).server.Config.Handler)
	api.Config.Protocols = new(http.Protocols)
	api.Config.Protocols.SetUnencryptedHTTP2(true)
	api.Start()
	defer api.Close()
	url := proxy{"Caddy", caddy}.start(t, true, pathGuard(t), "", "127.0.0.1:7480", api.Listener.Addr().String(),
		"transport http {", "transport http {\nversions h2c", "reverse_proxy 127.0.0.1:3000", "respond 200")
	if got := count(3, func(int) int { return sendTarget(t, url, "/") }); got != "map[200:1 429:2]" {
		t.Errorf("status counts of honest requests = %s, want map[200:1 429:2]", got)
	}
	if status := sendTarget(t, url, "a:"+api.URL+"/openapi.yaml"); status != http.StatusBadRequest {
		t.Errorf("status of a target without a path = %d, want 400", status)
	}
}

// pathGuard returns the lines of Caddy's snippet that turn away a request without a path.
func pathGuard(t *testing.T) string {
	t.Helper()
	lines := regexp.MustCompile(`(?m)(^.*@nopath.*\n)+`).FindString(snippet(t, "proxies.md", "caddyfile", 0))
	if lines == "" {
		t.Fatal("Caddy's snippet has no matcher @nopath")
	}
	return lines
}

// sendTarget sends a GET with the right password and exactly this target, and returns the status.
func sendTarget(t *testing.T, url, target string, headers ...string) int {
	t.Helper()
	conn, err := net.Dial("tcp", strings.Trim(strings.TrimPrefix(url, "http:"), "/"))
	setup.Must(t, err)
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(program.WaitTimeout))
	head := append([]string{"GET " + target + " HTTP/1.1", "Host: shop.example", "Authorization: Basic YW5uOnJpZ2h0"}, headers...)
	fmt.Fprint(conn, strings.Join(head, "\r\n"), "\r\n\r\n")
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	setup.Must(t, err)
	return response.StatusCode
}
