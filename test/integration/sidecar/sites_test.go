//go:build programs

package sidecar

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// visit is a request to a site, as it goes over the wire.
type visit struct {
	name, line string
	headers    []string
	body       string
	status     int // or 0 for any refusal
}

var visits = []visit{
	{name: "a page", line: "GET /page?a=1&b=%20", status: 200},
	{name: "HEAD", line: "HEAD /page", status: 200},
	{name: "an escaped path", line: "GET /a%20b/c%2Bd", status: 200},
	{name: "an unusual path and query", line: "GET /a/b%2Fc/?a=1;b=2", status: 200},
	{name: "a whole URL", line: "GET http://shop.example/page?a=1", status: 200},
	{name: "a route like Shoal's", line: "GET /auth/api", status: 200},
	{name: "a redirect", line: "GET /old", status: 302},
	{name: "an error of the site", line: "GET /error", status: 500},
	{name: "a refusal of the site", line: "GET /busy", status: 429},
	{name: "an event stream", line: "GET /events", status: 200},
	{name: "a WebSocket", line: "GET /socket", headers: []string{"Connection: Upgrade", "Upgrade: websocket"}, status: 101},
	{name: "a preflight", line: "OPTIONS /", headers: []string{"Origin: https://a.example", "Access-Control-Request-Method: PUT"}, status: 200},
	{name: "unusual headers", line: "GET /", headers: []string{"Api_Key: 1", "Range: bytes=0-1", "If-None-Match: *", "Authorization: Bearer a"}, status: 200},
	{name: "a forged address", line: "GET /", headers: []string{"X-Forwarded-For: 203.0.113.7"}, status: 200},
	{name: "TLS at a load balancer", line: "GET /", headers: []string{"X-Forwarded-Proto: https"}, status: 200},
	{name: "large cookies in both directions", line: "GET /", headers: []string{"Cookie: a=" + strings.Repeat("x", 20<<10)}, status: 200},
	{name: "an upload", line: "POST /", headers: []string{"Content-Length: 2097152"}, body: strings.Repeat("x", 2<<20), status: 200},
	{name: "an upload in chunks", line: "PUT /", headers: []string{"Transfer-Encoding: chunked"}, body: "2\r\nab\r\n0\r\n\r\n", status: 200},
	{name: "no password", line: "GET /private", status: 401},
	{name: "a wrong password", line: "GET /private", headers: []string{"Authorization: Basic YW5uOndyb25n"}, status: 401},
	{name: "the right password", line: "GET /private", headers: []string{"Authorization: Basic YW5uOnJpZ2h0"}, status: 200},
	// The rest of these bodies never comes, so a proxy that stores them first doesn't answer.
	{name: "a stranger's upload", line: "POST /private", headers: []string{"Content-Length: 2097152"}, body: "x", status: 401},
	{name: "a stranger's upload of 200 MiB", line: "POST /private", headers: []string{"Content-Length: 209715200"}, body: "x"},
}

// A snippet changes nothing about a site but the limit.
func TestSitesWithAndWithoutTheSnippet(t *testing.T) {
	app := httptest.NewServer(http.HandlerFunc(application))
	defer app.Close()
	sidecar := startSidecars(t, 1, "rules: {api: 3/day}")[0]
	for name, configure := range map[string]siteCommand{"Caddy": caddySite, "Traefik": traefikSite} {
		t.Run(name, func(t *testing.T) {
			open := func(hasLimit bool) string {
				addresses := []string{"127.0.0.1:7480", sidecar.api, "127.0.0.1:3000", app.Listener.Addr().String()}
				url := startProxy(t, addresses, func(dir string, replace func(string) string) []string { return configure(t, dir, hasLimit, replace) })
				ask(t, "GET", url, "203.0.113.1")
				return url
			}
			plain, limited := open(false), open(true)
			for _, v := range visits {
				sidecar.reset(t)
				t.Run(v.name, func(t *testing.T) {
					if without, with := v.observe(t, plain), v.observe(t, limited); with != without {
						t.Errorf("\nwithout: %.1000s\nwith:    %.1000s", without, with)
					}
				})
			}
			sidecar.reset(t)
			if got := count(30, func(int) int { return do(t, "GET", limited, "") }); got != "map[200:3 429:27]" {
				t.Errorf("status counts under 3/day = %s, want map[200:3 429:27]", got)
			}
		})
	}
}

// application describes the request in the first line of its response.
func application(w http.ResponseWriter, r *http.Request) {
	size, _ := io.Copy(io.Discard, r.Body)
	h := w.Header()
	h["Set-Cookie"] = r.Header["Cookie"]
	switch r.URL.Path {
	case "/error":
		w.WriteHeader(http.StatusInternalServerError)
	case "/busy":
		h.Set("Retry-After", "7")
		w.WriteHeader(http.StatusTooManyRequests)
	case "/socket":
		h["Connection"], h["Upgrade"] = r.Header["Connection"], r.Header["Upgrade"]
		w.WriteHeader(http.StatusSwitchingProtocols)
		return
	case "/events":
		h.Set("Content-Type", "text/event-stream")
		fmt.Fprintln(w, "data: first")
		http.NewResponseController(w).Flush()
		<-r.Context().Done()
		return
	}
	r.Header.Del("Connection") // it describes only the last hop
	fmt.Fprintln(w, r.Method, r.Host, r.RequestURI, size, r.Header)
}

// observe returns the status, the headers and the first line of the response.
func (v visit) observe(t *testing.T, url string) string {
	address := strings.Trim(strings.TrimPrefix(url, "http:"), "/")
	_, port, _ := net.SplitHostPort(address)
	conn, err := net.Dial("tcp", address)
	setup.Must(t, err)
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(program.WaitTimeout))
	head := append([]string{v.line + " HTTP/1.1", "Host: shop.example:" + port}, v.headers...)
	fmt.Fprint(conn, strings.Join(head, "\r\n"), "\r\n\r\n", v.body)
	response, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: strings.Fields(v.line)[0]})
	setup.Must(t, err)
	if isRefusal := v.status == 0 && response.StatusCode/100 == 4; !isRefusal && response.StatusCode != v.status {
		t.Errorf("status %d, want %d", response.StatusCode, v.status)
	}
	line, _ := bufio.NewReader(response.Body).ReadString('\n')
	for _, name := range []string{"Date", "Connection"} {
		response.Header.Del(name)
	}
	// The two sites have different ports, and a redirect may be relative.
	return strings.NewReplacer("http://shop.example:"+port, "", port, "PORT").Replace(fmt.Sprint(response.StatusCode, response.Header, line))
}

// siteCommand writes the configuration of a site in testdata, to which it adds the limit as the
// docs say.
type siteCommand func(t *testing.T, dir string, hasLimit bool, replace func(string) string) []string

func readSite(t *testing.T, name string) string {
	text, err := os.ReadFile("testdata/sites/" + name)
	setup.Must(t, err)
	return string(text)
}

// snippetBefore returns the part of a snippet before its example of a site.
func snippetBefore(t *testing.T, language string, index int, example string) string {
	before, _, _ := strings.Cut(snippet(t, "proxies.md", language, index), example)
	return before
}

func caddySite(t *testing.T, dir string, hasLimit bool, replace func(string) string) []string {
	globals, site := "{\n}\n", readSite(t, "Caddyfile")
	if hasLimit {
		globals, site = snippetBefore(t, "caddyfile", 0, "http://"), strings.Replace(site, "{\n", "{\n\timport limit\n", 1)
	}
	return caddyCommand(t, dir, replace(globals+site))
}

func traefikSite(t *testing.T, dir string, hasLimit bool, replace func(string) string) []string {
	site := replace(readSite(t, "traefik.yaml"))
	if hasLimit {
		site = strings.ReplaceAll(site, "middlewares: [", "middlewares: [limit, ")
		return traefikCommand(t, dir, site, replace(snippetBefore(t, "yaml", 0, "  routers:")))
	}
	return traefikCommand(t, dir, site)
}
