//go:build programs

package demo

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// The README's two replicas allow five of its six requests.
func TestCommandsOfTheREADME(t *testing.T) {
	hello := filepath.Join(t.TempDir(), "hello")
	build := exec.Command("go", "build", "-o", hello, "./examples/hello")
	build.Dir = program.Root(t)
	program.Must(t, build)
	s := newSession(t, "README.md", "go run .", hello+" -listen 127.0.0.1:8000") // the default; a later flag overrides it

	for _, line := range s.block("SHOAL_BIND=") {
		s.start(line)
	}
	s.awaitPorts("8000", "8001")
	s.want(s.block("curl -i")[0], "200", "200", "200", "200", "200", "429")
}

func TestCommandsOfTheDemoPage(t *testing.T) {
	demo := program.BuildDemo(t)
	newDemoSession := func(t *testing.T) *session {
		return newSession(t, "docs/demo.md", "go run ./cmd/demo", demo, "/tmp/shoal", t.TempDir())
	}
	t.Run("kill a zone", func(t *testing.T) {
		s := newDemoSession(t)
		dashboard := s.start(s.block("go run ./cmd/demo\n")[0] + " -listen 127.0.0.1:0").Printed(`dashboard +http://([^/]+)/`)
		s.want(strings.Replace(s.block("kill-zone")[0], "localhost:8080", "-i "+dashboard, 1), "200")
	})
	t.Run("by hand", func(t *testing.T) {
		s := newDemoSession(t)
		lines := s.block("replica -http")
		for _, line := range lines[:2] {
			s.start(line)
		}
		s.awaitReady("8081", "8082")
		s.want(lines[2], "200", "429")
	})
	t.Run("a quota survives a restart", func(t *testing.T) {
		s := newDemoSession(t)
		lines := s.block("replica -data")
		for _, status := range []string{"200", "429"} {
			replica := s.start(lines[0] + " -http 127.0.0.1:8081 -bind 127.0.0.1:7946") // the defaults
			s.awaitReady("8081")
			s.want(lines[1], status)
			if err := replica.Stop(os.Interrupt); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// session runs the shell commands of a page, with built programs in place of "go run" and with free
// ports.
type session struct {
	t         *testing.T
	page      string
	replacer  *strings.Replacer
	addresses map[string]string // by the port on the page
}

func newSession(t *testing.T, page string, oldAndNew ...string) *session {
	text, err := os.ReadFile(filepath.Join(program.Root(t), page))
	if err != nil {
		t.Fatal(err)
	}
	s := &session{t, string(text), strings.NewReplacer(oldAndNew...), map[string]string{}}
	ports := []string{"7946", "7947", "7956", "8000", "8001", "8081", "8082"}
	for i, address := range program.FreeAddresses(t, len(ports)) {
		s.addresses[ports[i]] = address
	}
	return s
}

// block returns the lines of the first code block that contains a text.
func (s *session) block(text string) []string {
	s.t.Helper()
	for _, m := range regexp.MustCompile("(?ms)^```\\w*\n(.*?)^```$").FindAllStringSubmatch(s.page, -1) {
		if strings.Contains(m[1], text) {
			return strings.Split(strings.TrimSpace(m[1]), "\n")
		}
	}
	s.t.Fatalf("no code block has %q", text)
	return nil
}

func (s *session) command(line string) *exec.Cmd {
	line = s.replacer.Replace(line)
	for port, address := range s.addresses {
		line = regexp.MustCompile(`127\.0\.0\.1:`+port+`\b`).ReplaceAllString(line, address)
	}
	cmd := exec.Command("sh", "-c", "exec env "+line)
	// With the long timeout, the owner decides even on a busy machine.
	cmd.Env = append(os.Environ(), "SHOAL_REQUEST_TIMEOUT=10s", "no_proxy=*")
	return cmd
}

func (s *session) start(line string) *program.Process { return program.Start(s.t, s.command(line)) }

// want runs "curl -i", and compares the statuses of its responses.
func (s *session) want(line string, statuses ...string) {
	s.t.Helper()
	output := program.Must(s.t, s.command(line))
	var got []string
	for _, m := range regexp.MustCompile(`HTTP/1\.1 (\d+)`).FindAllStringSubmatch(output, -1) {
		got = append(got, m[1])
	}
	if !slices.Equal(got, statuses) {
		s.t.Errorf("%s: statuses %v, want %v\n%s", line, got, statuses, output)
	}
}

func (s *session) awaitPorts(ports ...string) {
	for _, port := range ports {
		program.AwaitPort(s.t, s.addresses[port])
	}
}

func (s *session) awaitReady(ports ...string) {
	for _, port := range ports {
		program.Await(s.t, func() error { return get(fmt.Sprint("http://", s.addresses[port], "/readyz")).is(200) })
	}
}
