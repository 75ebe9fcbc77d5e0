//go:build programs

package sidecar

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// Both servers have enough threads for all rows at once.
const (
	uvicorn  = "uvicorn --host 127.0.0.1 --port PORT "
	gunicorn = "gunicorn --no-control-socket --threads 100 --bind 127.0.0.1:PORT "
)

// pythonServe runs a server in a directory. It can import the package and testdata/python.
func pythonServe(t *testing.T, dir, command string, env []string) (address string) {
	address = program.FreeAddress(t)
	_, port, _ := net.SplitHostPort(address)
	start(t, dir, append(pythonPath(t), env...), strings.Fields("python3 -m "+strings.Replace(command, "PORT", port, 1))...)
	program.AwaitPort(t, address)
	return address
}

func pythonServer(command string, settings ...string) func(t *testing.T, env []string) (address string) {
	return func(t *testing.T, env []string) string {
		return pythonServe(t, t.TempDir(), command, append(env, settings...))
	}
}

func TestRoutesInPython(t *testing.T) {
	t.Parallel()
	testRoutes(t, []routeApp{
		{name: "FastAPI", start: pythonServer(uvicorn + "routes_fastapi:app"), hasWebSockets: true, dropsWaiters: true},
		{
			name:  "FastAPI between middleware, under a root path",
			start: pythonServer(uvicorn+"--root-path /shop routes_fastapi:app", "BETWEEN=1"), hasWebSockets: true, dropsWaiters: true,
		},
		{name: "FastAPI with plain functions", start: pythonServer(uvicorn + "routes_fastapi_blocking:app")},
		{name: "Flask", start: pythonServer(gunicorn + "routes_flask:app")},
		{
			name:  "Flask between middleware, under gevent and a root path",
			start: pythonServer(gunicorn+"--worker-class gevent routes_flask:app", "BETWEEN=1", "SCRIPT_NAME=/shop"), prefix: "/shop",
		},
		{name: "Flask behind asgiref", start: pythonServer(uvicorn + "--interface asgi3 routes_flask:behind_asgiref")},
		{name: "Django under WSGI", start: pythonServer(gunicorn + "routes_django:wsgi_application")},
		{name: "Django under WSGI, async", start: pythonServer(gunicorn+"routes_django:wsgi_application", "ASYNC=1")},
		{name: "Django under ASGI", start: pythonServer(uvicorn + "routes_django:asgi_application")},
		{name: "Django under ASGI, async", start: pythonServer(uvicorn+"routes_django:asgi_application", "ASYNC=1"), dropsWaiters: true},
	})
}

func TestPythonFailsOpen(t *testing.T) {
	t.Parallel()
	testFailsOpen(t, snippet(t, pythonPage, "yaml", 0), func(t *testing.T, address, timeout string) string {
		return pythonRun(t, t.TempDir(), address, "-m", "fail_open", "http://"+address, timeout)
	})
}

// With the manual's line for its server, each client behind a proxy on a Unix socket has a bucket.
func TestPythonManualOnUnixSockets(t *testing.T) {
	t.Parallel()
	s := pythonSidecar(t)
	const imports = "from work import *\nfrom werkzeug.middleware.proxy_fix import ProxyFix\n"
	django := imports + pythonBlock(t, pythonDjango) + inlineCode(t, sharedPage, "application = ProxyFix(")
	trustAll := inlineCode(t, sharedPage, "--forwarded-allow-ips") + " *"
	for i, tt := range []struct{ name, code, command string }{
		{"FastAPI", imports + pythonBlock(t, pythonFastAPI), "uvicorn --uds socket " + trustAll + " app:app"},
		{"Django", django, "gunicorn --no-control-socket --bind unix:socket app:application"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir, address := pythonManualProject(t, tt.code), fmt.Sprint("203.0.113.", i+1)
			env := append(pythonEnv(t, s.api), "DJANGO_SETTINGS_MODULE=django_project")
			start(t, dir, env, strings.Fields("python3 -m "+tt.command)...)
			s.call(t, "/block", fmt.Sprintf(`{"rule": "address", "address": %q, "seconds": 3600}`, address), new(any))
			proxy := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
				return net.Dial("unix", filepath.Join(dir, "socket"))
			}}}
			for client, want := range map[string]int{address: 429, "203.0.113.100": 401} {
				request, err := http.NewRequestWithContext(t.Context(), "POST", "http://127.0.0.1/login?user=mallory", nil)
				setup.Must(t, err)
				request.Header.Set("X-Forwarded-For", client)
				var response *http.Response
				program.Await(t, func() error { response, err = proxy.Do(request); return err })
				response.Body.Close()
				if response.StatusCode != want {
					t.Errorf("the status for %s is %d, want %d", client, response.StatusCode, want)
				}
			}
		})
	}
}
