//go:build programs

package sidecar

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// proxy says how to run a proxy with its snippet from the docs.
type proxy struct {
	name, language string
	command        func(t *testing.T, dir, snippet, address string) []string
}

var proxies = []proxy{
	{"nginx", "nginx", func(t *testing.T, dir, snippet, _ string) []string {
		// Only root can choose a user, and nginx then insists on one that exists.
		config := "user root;\ndaemon off;\npid nginx.pid;\nevents {}\nhttp {\naccess_log off;\n"
		for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
			config += kind + "_temp_path " + dir + ";\n"
		}
		return []string{"nginx", "-e", "stderr", "-p", dir, "-c", write(t, dir, "nginx.conf", config+snippet+"}\n")}
	}},
	{"Caddy", "caddyfile", func(t *testing.T, dir, snippet, _ string) []string {
		snippet = strings.Replace(snippet, "http://127.0.0.1:", "http://shop.example:", 1)
		return []string{"caddy", "run", "--config", write(t, dir, "Caddyfile", "{\n\tadmin off\n\tdefault_bind 127.0.0.1\n}\n"+snippet)}
	}},
	{"Traefik", "yaml", func(t *testing.T, dir, snippet, address string) []string {
		return []string{"traefik", "--providers.file.filename=" + write(t, dir, "dynamic.yaml", snippet),
			"--entrypoints.web.address=" + address, "--global.checknewversion=false"}
	}},
}

// start starts the proxy, and returns its URL. replacements are pairs of old and new text for the snippet.
func (p proxy) start(t *testing.T, replacements ...string) (url string) {
	t.Helper()
	dir, address := t.TempDir(), program.FreeAddress(t)
	config := strings.NewReplacer(append(replacements, "127.0.0.1:8080", address)...).Replace(snippet(t, "proxies.md", p.language))
	start(t, dir, []string{"XDG_CONFIG_HOME=" + dir, "XDG_DATA_HOME=" + dir}, p.command(t, dir, config, address)...)
	program.AwaitPort(t, address)
	return "http://" + address + "/"
}

// ask sends a request. Traefik listens before it has loaded its routes, and answers with a plain 404 until then.
func ask(t *testing.T, method, url, forged string) (status int, header http.Header) {
	t.Helper()
	program.AwaitTrue(t, "the routes of "+url, func() bool {
		status, header = send(t, method, url, forged)
		return status != http.StatusNotFound || !strings.HasPrefix(header.Get("Content-Type"), "text/plain")
	})
	return status, header
}

// nginx, Caddy and Traefik, each with its own sidecar, and a Go replica share one limit.
func TestProxiesShareALimit(t *testing.T) {
	dir := t.TempDir()
	shoal := filepath.Join(dir, "shoal")
	if output, err := exec.Command("go", "build", "-C", root+"/cmd/shoal", "-o", shoal).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	rules := write(t, dir, "rules.yaml", "rules:\n  api: "+limit+"\n  exports: 2 concurrent\n")

	var served atomic.Int64
	handler := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served.Add(1) })
	app := httptest.NewServer(handler)
	defer app.Close()
	seed := program.FreeAddress(t)
	node := startNode(t, seed)
	replica := httptest.NewServer(httpmw.New(node, httpmw.ClientIP()).With(bucket.MustRule("api", limit)).Wrap(handler))
	defer replica.Close()

	urls, sidecars, stops := []string{replica.URL + "/"}, []string{}, []func() error{}
	for _, p := range proxies {
		api, operations := program.FreeAddress(t), program.FreeAddress(t)
		env := []string{"SHOAL_CLUSTER=test", "SHOAL_BIND=127.0.0.1:0", "SHOAL_SEEDS=" + seed, "SHOAL_REQUEST_TIMEOUT=" + requestTimeout.String()}
		stops = append(stops, start(t, dir, env, shoal, "-rules", rules, "-no-token", "-listen", api, "-ops", operations))
		program.AwaitPort(t, operations)
		program.AwaitTrue(t, "the sidecar of "+p.name, func() bool {
			status, _ := send(t, "GET", "http://"+operations+"/readyz", "")
			return status == http.StatusOK
		})
		sidecars = append(sidecars, api)
		urls = append(urls, p.start(t, "127.0.0.1:7480", api, "127.0.0.1:3000", app.Listener.Addr().String()))
	}
	program.AwaitTrue(t, "four members", func() bool { return len(node.Status().Members) == 4 })

	for i := range 40 {
		url, method := urls[i%4], []string{"GET", "POST"}[i/4%2]
		status, header := ask(t, method, url, fmt.Sprint("203.0.113.", i))
		seconds, _ := strconv.Atoi(header.Get("Retry-After"))
		switch {
		case i < 10 && status != http.StatusOK:
			t.Errorf("request %d to %s: status %d, want 200", i+1, url, status)
		case i >= 10 && (status != http.StatusTooManyRequests || seconds <= 0):
			t.Errorf("request %d to %s: status %d with Retry-After %d, want 429 with a time", i+1, url, status, seconds)
		}
	}

	// A mistake in the proxy's configuration is no open door.
	for i, p := range proxies {
		for _, path := range []string{"/auth/apu", "/auth/exports", "/auth/api/header/X-Missing"} {
			url := p.start(t, "/auth/api", path, "127.0.0.1:7480", sidecars[i], "127.0.0.1:3000", app.Listener.Addr().String())
			if status, _ := ask(t, "GET", url, "203.0.113.1"); status < 400 || status == http.StatusTooManyRequests {
				t.Errorf("%s with %s: status %d", p.name, path, status)
			}
		}
	}

	// The sidecars hand their counts over when they stop.
	for _, stop := range stops {
		must(t, stop())
	}
	if status, _ := send(t, "GET", urls[0], ""); status != http.StatusTooManyRequests || served.Load() != 10 {
		t.Errorf("at the end: status %d, and %d requests were served, want 10", status, served.Load())
	}
}
