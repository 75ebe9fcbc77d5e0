// Package program builds and runs programs for the integration tests.
package program

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"
)

// Root returns the top directory of the repository.
func Root(t testing.TB) string {
	t.Helper()
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	return root
}

// BuildDemo builds cmd/demo, and returns the path of the program.
func BuildDemo(t testing.TB) string {
	t.Helper()
	return Build(t, "cmd/demo")
}

// BuildSidecar builds cmd/shoal, and returns the path of the program.
func BuildSidecar(t testing.TB) string {
	t.Helper()
	return Build(t, "cmd/shoal")
}

// Build builds the program in a directory of the repository, and returns the path of a copy.
//
// "go build" would link the program anew for each test, but "go run" keeps it in Go's cache.
func Build(t testing.TB, dir string) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), filepath.Base(dir))
	run := exec.Command("go", "run", "-C", filepath.Join(Root(t), dir), "-exec", `sh -c 'cp "$0" "$COPY"'`, ".")
	run.Env = append(os.Environ(), "COPY="+path)
	Must(t, run)
	return path
}

// Output runs a command, and returns its standard output without surrounding space. An error
// includes the standard error.
func Output(cmd *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", cmd, err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

// Must is like Output, but an error ends the test.
func Must(t testing.TB, cmd *exec.Cmd) string {
	t.Helper()
	out, err := Output(cmd)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// Process is a program that runs in the background.
type Process struct {
	Stdout, Stderr Buffer

	t     testing.TB
	cmd   *exec.Cmd
	ended chan struct{}
	err   error // of Wait; valid once ended is closed
}

// Start starts a command. The end of the test kills it, and after a failure logs its last output.
// The Process collects only the output that cmd doesn't send elsewhere.
func Start(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	p := &Process{t: t, cmd: cmd, ended: make(chan struct{})}
	cmd.Stdout, cmd.Stderr = cmp.Or[io.Writer](cmd.Stdout, &p.Stdout), cmp.Or[io.Writer](cmd.Stderr, &p.Stderr)
	cmd.WaitDelay = time.Second // children of the program may keep its output open
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(p.ended)
		p.err = cmd.Wait()
	}()
	t.Cleanup(func() {
		_ = p.Stop(os.Kill)
		if t.Failed() {
			t.Logf("%s\n%s%s", cmd, p.Stdout.tail(), p.Stderr.tail())
		}
	})
	return p
}

// Printed waits until the standard output matches a pattern, and returns the first group of the
// match.
func (p *Process) Printed(pattern string) (group string) {
	p.t.Helper()
	Await(p.t, func() error {
		p.t.Helper()
		ended := p.Ended() // before reading, so that the last output counts
		if m := regexp.MustCompile(pattern).FindStringSubmatch(p.Stdout.String()); m != nil {
			group = m[1]
			return nil
		}
		if ended {
			p.t.Fatalf("%s has ended without printing %s: %v", p.cmd, pattern, p.err)
		}
		return fmt.Errorf("%s has not printed %s", p.cmd, pattern)
	})
	return group
}

// Ended reports whether the process has ended.
func (p *Process) Ended() bool {
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}

// Signal sends a signal, unless the process has ended.
func (p *Process) Signal(signal os.Signal) { _ = p.cmd.Process.Signal(signal) }

// Stop sends a signal, and returns the result of Wait.
func (p *Process) Stop(signal os.Signal) error {
	p.Signal(signal)
	return p.Wait()
}

// Wait waits for the end of the process. It returns nil if the exit code is 0.
func (p *Process) Wait() error {
	select {
	case <-p.ended:
		return p.err
	case <-time.After(WaitTimeout):
		return fmt.Errorf("%s still runs after %v", p.cmd, WaitTimeout)
	}
}

// Buffer collects the output of a process. It is safe for concurrent use.
type Buffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// tail returns the end of the output.
func (b *Buffer) tail() string {
	text := b.String()
	return text[max(0, len(text)-2000):]
}
