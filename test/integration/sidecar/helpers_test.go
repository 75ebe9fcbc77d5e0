//go:build programs

package sidecar

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/cluster"
)

const (
	root = "../../.."
	// limit is slow enough that no token comes back during a test.
	limit = "10/day"
	// requestTimeout keeps the failure policy out of the counts on a busy machine.
	requestTimeout = 5 * time.Second
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// snippet returns the block of code in a language from a page of the docs.
func snippet(t *testing.T, page, language string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, "docs", page))
	must(t, err)
	blocks := regexp.MustCompile("(?ms)^```"+language+"\n(.*?)^```$").FindAllSubmatch(text, -1)
	if len(blocks) != 1 {
		t.Fatalf("%s has %d blocks of %s, want 1", page, len(blocks), language)
	}
	return string(blocks[0][1])
}

func write(t *testing.T, dir, name, text string) (path string) {
	t.Helper()
	path = filepath.Join(dir, name)
	must(t, os.WriteFile(path, []byte(text), 0o644))
	return path
}

// start runs a program in a directory until the end of the test, or until stop, which returns the result of
// a graceful exit. The output is shown if the test fails.
func start(t *testing.T, dir string, env []string, args ...string) (stop func() error) {
	t.Helper()
	output, err := os.CreateTemp(dir, "output")
	must(t, err)
	command := exec.Command(args[0], args[1:]...)
	command.Dir, command.Env = dir, append(os.Environ(), env...)
	command.Stdout, command.Stderr = output, output
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // nginx and gunicorn have children
	must(t, command.Start())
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
	return func() error {
		must(t, command.Process.Signal(syscall.SIGTERM))
		return command.Wait()
	}
}

// startNode starts a Go replica in the test's process.
func startNode(t *testing.T, bind string, seeds ...string) *cluster.Node {
	t.Helper()
	node, err := cluster.Start(t.Context(), cluster.Config{Cluster: "test", Bind: bind, Seeds: seeds, RequestTimeout: requestTimeout})
	must(t, err)
	t.Cleanup(func() { node.Close() })
	return node
}

// send sends a request that tries to choose its own key, on a new connection. It looks like that of a
// browser on a site with a name.
func send(t *testing.T, method, url, forged string) (status int, header http.Header) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, url+"?key="+forged, strings.NewReader("body"))
	must(t, err)
	request.Close = true
	request.Host = "shop.example"
	request.Header.Set("Origin", "https://other.example")
	request.Header.Set("Sec-Fetch-Site", "cross-site")
	for _, name := range []string{"X-Forwarded-For", "X-Real-IP", "X-User"} {
		request.Header.Set(name, forged)
	}
	response, err := (&http.Client{Timeout: time.Minute}).Do(request)
	must(t, err)
	defer response.Body.Close()
	io.Copy(io.Discard, response.Body)
	return response.StatusCode, response.Header
}
