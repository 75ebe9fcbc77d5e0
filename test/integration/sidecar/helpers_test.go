//go:build programs

package sidecar

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/httpapi"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

const (
	root = "../../.."
	// limit is slow enough that no token comes back during a test.
	limit = "10/day"
	// requestTimeout keeps the failure policy out of the counts on a busy machine.
	requestTimeout = 5 * time.Second
)

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	setup.Must(t, err)
	return string(text)
}

func readPage(t *testing.T, page string) string {
	t.Helper()
	return read(t, filepath.Join(root, "docs", page))
}

// snippet returns a block of code in a language from a page of the docs. index starts at 0.
func snippet(t *testing.T, page, language string, index int) string {
	t.Helper()
	blocks := regexp.MustCompile("(?ms)^```"+language+"\n(.*?)^```$").FindAllStringSubmatch(readPage(t, page), -1)
	if index >= len(blocks) {
		t.Fatalf("%s has only %d blocks of %s", page, len(blocks), language)
	}
	return blocks[index][1]
}

// inlineCode returns the code in the running text of a page that begins with prefix.
func inlineCode(t *testing.T, page, prefix string) string {
	t.Helper()
	code := regexp.MustCompile("`(" + regexp.QuoteMeta(prefix) + ".*?)`").FindStringSubmatch(readPage(t, page))
	if code == nil {
		t.Fatalf("%s has no code that begins with %q", page, prefix)
	}
	return code[1]
}

func write(t *testing.T, dir, name, text string) (path string) {
	t.Helper()
	path = filepath.Join(dir, name)
	setup.Must(t, os.WriteFile(path, []byte(text), 0o644))
	return path
}

// start runs a program in a directory until the end of the test, or until stop, which sends a signal
// and returns the result of the exit. The output is shown if the test fails.
func start(t *testing.T, dir string, env []string, args ...string) (stop func(os.Signal) error) {
	t.Helper()
	_, stop = startProcess(t, dir, env, args...)
	return stop
}

// startProcess is like start, and also returns the process, for signals that don't end it.
func startProcess(t *testing.T, dir string, env []string, args ...string) (process *os.Process, stop func(os.Signal) error) {
	t.Helper()
	output, err := os.CreateTemp(dir, "output")
	setup.Must(t, err)
	command := exec.Command(args[0], args[1:]...)
	command.Dir, command.Env = dir, append(os.Environ(), env...)
	command.Stdout, command.Stderr = output, output
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // nginx and gunicorn have children
	setup.Must(t, command.Start())
	t.Cleanup(func() {
		if command.ProcessState == nil {
			syscall.Kill(-command.Process.Pid, syscall.SIGKILL)
			command.Wait()
		}
		output.Close()
		if text, _ := os.ReadFile(output.Name()); t.Failed() {
			t.Logf("%s:\n%s", args[0], text)
		}
	})
	return command.Process, func(signal os.Signal) error {
		setup.Must(t, command.Process.Signal(signal))
		return command.Wait()
	}
}

// startNode starts a Go replica in the test's process.
func startNode(t *testing.T, bind string, seeds ...string) *cluster.Node {
	t.Helper()
	node, err := cluster.Start(t.Context(), cluster.Config{Cluster: "test", Bind: bind, Seeds: seeds, RequestTimeout: requestTimeout})
	setup.Must(t, err)
	t.Cleanup(func() { node.Close() })
	return node
}

// send sends a request that tries to choose its own key, on a new connection. It looks like that of
// a browser on a site with a name.
func send(t *testing.T, method, url, forged string) (status int, header http.Header) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, url+"?key="+forged, strings.NewReader("body"))
	setup.Must(t, err)
	request.Close = true
	request.Host = "shop.example"
	request.Header.Set("Origin", "https://other.example")
	request.Header.Set("Sec-Fetch-Site", "cross-site")
	for _, name := range []string{"X-Forwarded-For", "X-Real-IP", "X-User"} {
		request.Header.Set(name, forged)
	}
	response, err := (&http.Client{Timeout: time.Minute}).Do(request)
	setup.Must(t, err)
	defer response.Body.Close()
	io.Copy(io.Discard, response.Body)
	return response.StatusCode, response.Header
}

// do sends a request with these headers, which are pairs of a name and a value, and returns the
// status.
func do(t *testing.T, method, url, body string, headers ...string) int {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	setup.Must(t, err)
	request.Host = "shop.example"
	for i := 0; i < len(headers); i += 2 {
		request.Header.Set(headers[i], headers[i+1])
	}
	response, err := (&http.Client{Timeout: 2 * time.Minute}).Do(request)
	setup.Must(t, err)
	defer response.Body.Close()
	io.Copy(io.Discard, response.Body)
	return response.StatusCode
}

// count returns how often f has returned each status in n calls, such as "map[200:3 429:27]".
func count(n int, f func(i int) int) string {
	statuses := map[int]int{}
	for i := range n {
		statuses[f(i)]++
	}
	return fmt.Sprint(statuses)
}

// healthRule returns the rule that the docs give the examples' health check.
func healthRule(t *testing.T) *bucket.Rule {
	t.Helper()
	rule := new(bucket.Rule)
	setup.Must(t, rule.Set(inlineCode(t, sharedPage, "health:")))
	return rule
}

// api is the HTTP API on a standalone node with little memory. It refuses streams, whose calls would
// escape its trouble, and outlive its server.
type api struct {
	node        *cluster.Node
	address     string
	connections atomic.Int64 // that it has accepted
	server      *httptest.Server
	trouble     atomic.Value // a func() that runs before each answer
}

func startAPI(t *testing.T, rules ...*bucket.Rule) *api {
	t.Helper()
	node, err := cluster.Start(t.Context(), cluster.Config{MaxMemory: 1 << 20})
	setup.Must(t, err)
	t.Cleanup(func() { node.Close() })
	handler, err := httpapi.New(node, httpapi.Options{Rule: httpapi.Rules(append(rules, healthRule(t))...), NoToken: true})
	setup.Must(t, err)
	a := &api{node: node}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/stream" {
			http.NotFound(w, r)
			return
		}
		if trouble, ok := a.trouble.Load().(func()); ok {
			trouble()
		}
		handler.ServeHTTP(w, r)
	}))
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			a.connections.Add(1)
		}
	}
	server.Start()
	t.Cleanup(server.Close)
	a.server, a.address = server, server.Listener.Addr().String()
	return a
}

// checkConnections checks that a caller has kept its connections so far.
func (a *api) checkConnections(t *testing.T) {
	t.Helper()
	if n := a.connections.Load(); n > 5 {
		t.Errorf("the caller opened %d connections, want at most 5", n)
	}
}
