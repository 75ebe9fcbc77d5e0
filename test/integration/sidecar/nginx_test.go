//go:build programs

package sidecar

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// startNginx starts nginx with the content of its block http, and returns its URL.
func startNginx(t *testing.T, servers string, replacements ...string) (url string) {
	return startProxy(t, replacements, func(dir string, replace func(string) string) []string { return nginxCommand(t, dir, replace(servers)) })
}

// throughSidecar changes a site as the docs say.
func throughSidecar(t *testing.T, site string) string {
	proxyPass, forwardedFor, _ := strings.Cut(snippet(t, "proxies.md", "nginx", 0), "\n")
	if strings.Contains(site, "X-Forwarded-For") {
		forwardedFor = ""
	}
	return strings.ReplaceAll(site, "proxy_pass http://127.0.0.1:3000;", proxyPass+"\n"+forwardedFor)
}

// writeCertificate writes a self-signed certificate and its key into one file.
func writeCertificate(t *testing.T) (path string) {
	server := httptest.NewTLSServer(nil)
	server.Close()
	key, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	must(t, err)
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	return write(t, t.TempDir(), "site.pem", string(text)+string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
}

// Protections that read the client's connection work as before, and the limit applies beside them.
func TestNginxKeepsItsProtections(t *testing.T) {
	app := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer app.Close()
	sidecar, secure := startAlone(t, "3/day", app.URL), program.FreeAddress(t)
	plain := startNginx(t, throughSidecar(t, readSite(t, "nginx-tls.conf")),
		"127.0.0.1:8443", secure, "127.0.0.1:7479", sidecar.proxy, "/etc/nginx/site.pem", writeCertificate(t))
	visit := func(url, host string) string {
		request, err := http.NewRequestWithContext(t.Context(), "GET", url, nil)
		must(t, err)
		request.Host = host
		request.Header.Set("X-Forwarded-Proto", "https")
		transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true, ServerName: host}, ForceAttemptHTTP2: true}
		defer transport.CloseIdleConnections()
		response, err := transport.RoundTrip(request)
		must(t, err)
		defer response.Body.Close()
		return strings.TrimSpace(fmt.Sprintln(response.Proto, response.StatusCode, response.Header.Get("Strict-Transport-Security")))
	}
	for _, tt := range []struct{ url, host, want string }{
		{plain, "shop.example", "HTTP/1.1 301"},
		{"https://" + secure, "certificates.example", "HTTP/2.0 400"},
		{"https://" + secure, "basic.example", "HTTP/2.0 401"},
		{"https://" + secure, "request.example", "HTTP/2.0 401"},
		{"https://" + secure, "shop.example", "HTTP/2.0 200 max-age=600"},
		{"https://" + secure, "shop.example", "HTTP/2.0 200 max-age=600"},
		{"https://" + secure, "shop.example", "HTTP/2.0 200 max-age=600"},
		{"https://" + secure, "shop.example", "HTTP/2.0 429"},
	} {
		if got := visit(tt.url, tt.host); got != tt.want {
			t.Errorf("%s at %s answers %q, want %q", tt.host, tt.url, got, tt.want)
		}
	}
}

// One of two applications is down, and nginx sends its requests to the other, as without sidecars.
func TestNginxSkipsAnApplicationThatIsDown(t *testing.T) {
	app := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer app.Close()
	up, down := startAlone(t, "99/day", app.URL), startAlone(t, "99/day", "http://"+program.FreeAddress(t))
	url := startNginx(t, "upstream app { server "+down.proxy+"; server "+up.proxy+"; }\n"+
		"server { listen 127.0.0.1:8080; location / {\n"+snippet(t, "proxies.md", "nginx", 0)+"} }", "127.0.0.1:7479", "app")
	if got := count(10, func(int) int { return do(t, "GET", url, "") }); got != "map[200:10]" {
		t.Errorf("status counts = %s, want map[200:10]", got)
	}
}
