//go:build programs

package sidecar

import (
	"net"
	"strings"
	"testing"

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
