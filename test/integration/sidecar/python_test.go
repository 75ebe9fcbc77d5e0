//go:build programs

package sidecar

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// These tests need the programs of "bash .ci/install python" on the PATH.

const pythonPage = "python.md"

// The blocks of Python on the page, in their order.
const (
	pythonFirst = iota
	pythonFastAPI
	pythonOptions
	pythonGateway
	pythonFlask
	pythonDjango
	pythonDjangoDenials
	pythonOtherFrameworks
	pythonSlots
	pythonProvider
	pythonModel
	pythonFake
	pythonBlocks
)

func pythonBlock(t *testing.T, index int) string {
	t.Helper()
	return snippet(t, pythonPage, "python", index)
}

// pythonPath returns an environment in which a program can import the package and testdata/python.
func pythonPath(t *testing.T) []string {
	path := filepath.Join(program.Root(t), "clients/python") + ":" + filepath.Join(program.Root(t), "test/integration/sidecar/testdata/python")
	return []string{"PYTHONPATH=" + path, "PYTHONDONTWRITEBYTECODE=1"}
}

// pythonEnv is pythonPath for a program that asks the sidecar at an address.
func pythonEnv(t *testing.T, address string) []string {
	return append(pythonPath(t), "SHOAL_URL=http://"+address)
}

// pythonRun runs Python in a directory, and returns its output.
func pythonRun(t *testing.T, dir, address string, args ...string) string {
	t.Helper()
	command := exec.Command("python3", args...)
	command.Dir, command.Env = dir, append(os.Environ(), pythonEnv(t, address)...)
	return program.Must(t, command)
}

// pythonSidecar starts a sidecar with the rules of the page. Its quotas don't end at midnight.
func pythonSidecar(t *testing.T) *sidecar {
	return startSidecarWithFlags(t, strings.ReplaceAll(snippet(t, pythonPage, "yaml", 0), "calendar", "fixed"), "-x-ratelimit", "seconds")
}

func TestPythonPackage(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(root, "clients/python")
	s := startSidecars(t, 1, read(t, filepath.Join(dir, "tests/rules.yaml")))[0]
	t.Run("unittest", func(t *testing.T) { pythonRun(t, dir, s.api, "-m", "unittest") })
	t.Run("gevent", func(t *testing.T) {
		pythonRun(t, dir, s.api, "-m", "gevent.monkey", "--module", "unittest", "tests.test_threads")
	})
}

func TestPythonManualHasNoOtherCode(t *testing.T) {
	if got := strings.Count(readPage(t, pythonPage), "```python\n"); got != pythonBlocks {
		t.Errorf("%s has %d blocks of Python, want the %d that these tests run", pythonPage, got, pythonBlocks)
	}
}

func TestPythonManualInFrameworks(t *testing.T) {
	t.Parallel()
	fastAPI := "from work import *\n" + pythonBlock(t, pythonFastAPI) + "app.get('/health')(lambda: 'OK')\n"
	flask := "from work import *\n" + pythonBlock(t, pythonFlask)
	djangoWSGI := pythonBlock(t, pythonDjango)
	djangoASGI := strings.NewReplacer("wsgi", "asgi", "Shoal", "AsyncShoal").Replace(djangoWSGI)
	for _, tt := range []struct{ name, code, command string }{
		{"FastAPI", fastAPI, uvicorn + "--root-path /shop app:app"},
		{"Flask", flask, gunicorn + "--workers 2 flask_views:app"},
		{"Flask under gevent", flask, gunicorn + "--workers 2 --worker-class gevent --preload flask_views:app"},
		{"Django", djangoWSGI, gunicorn + "--workers 2 app:application"},
		{"Django under ASGI", djangoASGI, uvicorn + "app:application"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := pythonSidecar(t)
			url := "http://" + pythonServeManual(t, tt.code, tt.command, s.env())
			pythonCheckExports(t, s, url)
			pythonCheckLimits(t, s, url)
		})
	}
}

// pythonServeManual runs a server in a directory whose app.py has code from the page.
func pythonServeManual(t *testing.T, code, command string, env []string) (address string) {
	return pythonServe(t, pythonManualProject(t, code), command, append(env, "DJANGO_SETTINGS_MODULE=django_project"))
}

func pythonManualProject(t *testing.T, code string) (dir string) {
	dir = t.TempDir()
	write(t, dir, "app.py", code)
	write(t, dir, "denials.py", pythonBlock(t, pythonDjangoDenials))
	return dir
}

// pythonRequest checks the status of a response, and that it has the headers for that status.
func pythonRequest(t *testing.T, method, url string, want int) io.ReadCloser {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	setup.Must(t, err)
	response, err := http.DefaultClient.Do(request)
	setup.Must(t, err)
	header := "RateLimit"
	if want == http.StatusTooManyRequests {
		header = "Retry-After"
	}
	if response.StatusCode != want || response.Header.Get(header) == "" {
		t.Fatalf("%s %s = %d with %v, want %d with %s", method, url, response.StatusCode, response.Header, want, header)
	}
	// The limit by address is the tightest of an allowed request, and a refusal shows its own.
	limits, remaining := response.Header.Values("X-RateLimit-Limit"), response.Header.Values("X-RateLimit-Remaining")
	isExport := want == http.StatusOK && strings.HasSuffix(url, "/export")
	if len(limits) != 1 || len(remaining) != 1 || isExport && limits[0] != "600" || want == http.StatusTooManyRequests && remaining[0] != "0" {
		t.Errorf("%s %s has %v, want the X-RateLimit-* of one limit", method, url, response.Header)
	}
	return response.Body
}

// Endless downloads hold their slots until their callers hang up. A request without a slot is free.
func pythonCheckExports(t *testing.T, s *sidecar, url string) {
	first, second := pythonRequest(t, "GET", url+"/export", 200), pythonRequest(t, "GET", url+"/export", 200)
	pythonRequest(t, "GET", url+"/export", 429).Close()
	first.Close()
	second.Close()
	program.AwaitTrue(t, "free slots", func() bool { return s.used(t, "exports", "alice") == 0 })
	if got := s.used(t, "downloads", "alice"); got != 2 {
		t.Errorf("two downloads and a refusal have used %d of the quota, want 2", got)
	}
}

// Denials become 429s, and the health check is exempt.
func pythonCheckLimits(t *testing.T, s *sidecar, url string) {
	for range 5 {
		pythonRequest(t, "POST", url+"/login?user=mallory", 401).Close()
	}
	pythonRequest(t, "POST", url+"/login?user=mallory", 429).Close()
	s.call(t, "/adjust", `{"rule": "address", "key": "127.0.0.1", "cost": 10000}`, new(any))
	pythonRequest(t, "GET", url+"/export", 429).Close()
	if status := do(t, "GET", url+"/health", ""); status != http.StatusOK {
		t.Errorf("status of /health = %d, want 200", status)
	}
}

// With the handlers of the manual, other frameworks answer a denial with 429, and other errors with 500.
// So does the throttle of the migration guide.
func TestPythonManualInOtherFrameworks(t *testing.T) {
	t.Parallel()
	s := startSidecars(t, 1, "rules: {api: 1/day, anon: 1/day, user: 2/day, uploads: 3/day}")[0]
	args := append([]string{"-m", "other_frameworks", snippet(t, "migrating/flask-limiter.md", "python", 0)}, strings.Split(pythonBlock(t, pythonOtherFrameworks), "\n\n\n")...)
	const want = `rest_framework 200 429 500
ninja 200 429 500
falcon 200 429 500
bottle 200 429 500
throttle 200 429 | 200 200 429 | 200 200 200 429`
	if got := pythonRun(t, t.TempDir(), s.api, args...); got != want {
		t.Errorf("the statuses are\n%s\nwant\n%s", got, want)
	}
}

// Each user has two streams, and pays for what the model has written, however a stream ends.
func TestPythonGateway(t *testing.T) {
	t.Parallel()
	s := pythonSidecar(t)
	code := "from work import *\n" + pythonBlock(t, pythonFastAPI) + pythonBlock(t, pythonGateway)
	url := "http://" + pythonServeManual(t, code, uvicorn+"app:app", s.env()) + "/chat?prompt="
	awaitCost := func(want int64) {
		t.Helper()
		program.Await(t, func() error {
			if got := s.used(t, "tokens", "alice"); got != want {
				return fmt.Errorf("used = %d, want %d", got, want)
			}
			return nil
		})
		program.AwaitTrue(t, "free slots", func() bool { return s.used(t, "chats", "alice") == 0 })
	}

	io.Copy(io.Discard, pythonRequest(t, "POST", url+"complete", 200))
	awaitCost(3000) // the usage that the model reports
	io.Copy(io.Discard, pythonRequest(t, "POST", url+"fail", 200))
	awaitCost(3000 + 1001)

	streams := []io.ReadCloser{pythonRequest(t, "POST", url+"hang", 200), pythonRequest(t, "POST", url+"hang", 200)}
	pythonRequest(t, "POST", url+"hang", 429).Close()
	for _, stream := range streams {
		_, err := io.CopyN(io.Discard, stream, 4000)
		setup.Must(t, err)
		stream.Close()
	}
	awaitCost(3000 + 3*1001)

	s.call(t, "/block", `{"rule": "model requests", "key": "large", "seconds": 3600}`, new(any))
	pythonRequest(t, "POST", url+"complete", 429).Close()
	awaitCost(3000 + 3*1001) // a request without a turn is free
	s.call(t, "/reset", `{"rule": "model requests", "key": "large"}`, new(any))

	s.call(t, "/adjust", `{"rule": "tokens", "key": "alice", "cost": 100000}`, new(any))
	pythonRequest(t, "POST", url+"complete", 429).Close()
	awaitCost(103000 + 3*1001)
}

func TestPythonManualInScripts(t *testing.T) {
	t.Parallel()
	s, dir := pythonSidecar(t), t.TempDir()
	write(t, dir, "app.py", "from work import *\n"+pythonBlock(t, pythonFastAPI))
	run := func(t *testing.T, address, main string, blocks ...int) string {
		t.Helper()
		code := "import asyncio\nfrom work import *\n"
		for _, block := range blocks {
			code += pythonBlock(t, block)
		}
		return pythonRun(t, dir, address, "-c", code+main)
	}

	t.Run("first example and slots", func(t *testing.T) {
		if got, want := run(t, s.api, "export('acme')", pythonFirst, pythonSlots), "allowed\n1 slot"; got != want {
			t.Errorf("output = %q, want %q", got, want)
		}
	})
	t.Run("a good login is refunded", func(t *testing.T) {
		run(t, s.api, "assert TestClient(app, client=('10.0.0.1', 1)).post('/login?user=alice').is_success", pythonFake)
		if got := s.used(t, "login", "alice"); got != 0 {
			t.Errorf("used = %d, want 0", got)
		}
	})
	t.Run("spellings of a name share a count, and no name is a 500", func(t *testing.T) {
		main := `client = TestClient(app, client=("10.0.0.1", 1))
names = "bob", "BOB", " Bob", "bob ", "boB", "BOb", "", " ", "x" * 2000
print(*(client.post("/login", params={"user": name}).status_code for name in names))`
		if got, want := run(t, s.api, main, pythonFake), "401 401 401 401 401 429 400 400 400"; !strings.HasSuffix(got, want) {
			t.Errorf("statuses = %q, want %q", got, want)
		}
	})
	t.Run("the middleware's options", func(t *testing.T) {
		s.call(t, "/block", `{"rule": "address", "address": "10.0.0.2", "seconds": 3600}`, new(any))
		main := `from fastapi.testclient import TestClient
client = TestClient(app, client=("10.0.0.2", 1))
refused = client.get("/unknown")
print(client.get("/health").status_code, refused.status_code, refused.text, "Retry-After" in refused.headers)`
		if got, want := run(t, s.api, main, pythonFastAPI, pythonOptions), `404 429 {"error":"slow down"} True`; !strings.HasSuffix(got, want) {
			t.Errorf("output = %q, want %q", got, want)
		}
	})
	t.Run("provider", func(t *testing.T) {
		var mu sync.Mutex
		var arrivals []time.Time
		provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			mu.Lock()
			defer mu.Unlock()
			if arrivals = append(arrivals, time.Now()); len(arrivals) == 1 {
				w.WriteHeader(http.StatusTooManyRequests)
			}
		}))
		defer provider.Close()
		main := "async def main():\n await call_provider('acme', %[1]q)\n await asyncio.gather(*(call_provider('acme', %[1]q) for _ in range(10)))\nasyncio.run(main())"
		run(t, s.api, fmt.Sprintf(main, provider.URL), pythonProvider)
		mu.Lock()
		defer mu.Unlock()
		if len(arrivals) != 12 {
			t.Fatalf("the provider got %d calls, want 12", len(arrivals))
		}
		for i, arrival := range arrivals[1:] {
			if got, want := arrival.Sub(arrivals[0]), time.Second+time.Duration(i-1)*time.Second/19; got < want {
				t.Errorf("call %d came %v after the 429, want at least %v", i+1, got, want)
			}
		}
	})
	t.Run("model", func(t *testing.T) {
		main := `from shoal import Denied
from shoal.testing import fake
print(asyncio.run(ask("large", "Why?")).usage.total_tokens)
with fake(shoal) as sidecar:
    sidecar.deny("model requests")
    try:
        asyncio.run(ask("large", "Why?"))
    except Denied:
        print(*(call.get("cost") for call in sidecar.calls))`
		if got, want := run(t, s.api, main, pythonProvider, pythonModel), "80000\n501 None 0"; got != want {
			t.Errorf("output = %q, want %q", got, want)
		}
		if got := s.used(t, "model tokens", "large"); got <= 501 {
			t.Errorf("used = %d, want more than the estimate", got)
		}
	})
	t.Run("without a sidecar", func(t *testing.T) {
		run(t, program.FreeAddress(t), "test_too_many_logins()", pythonFake)
	})
}
