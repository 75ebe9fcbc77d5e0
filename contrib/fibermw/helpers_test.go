package fibermw_test

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gofiber/fiber/v3"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// service is an application with a node. It listens on a real socket from its first request on.
type service struct {
	*testing.T
	*fiber.App
	node *cluster.Node
	log  logBuffer

	listen  sync.Once
	address net.Addr
}

func newService(t *testing.T, config ...fiber.Config) *service {
	return &service{T: t, App: fiber.New(config...), node: setup.Node(t, cluster.Config{})}
}

func (s *service) limits(key httpmw.Key, options ...httpmw.Option) *httpmw.Limits {
	return httpmw.New(s.node, key, append(options, httpmw.Log(slog.New(slog.NewTextHandler(&s.log, nil))))...)
}

// everybody is the key of the limits that service.used reads.
func everybody() httpmw.Key { return httpmw.Const("everybody") }

// used returns the tokens that everybody has used under a rule.
func (s *service) used(rule *bucket.Rule) int64 {
	d, err := s.node.Peek(s.Context(), rule, "everybody", 0)
	setup.Must(s.T, err)
	return d.Limit.Capacity() - d.Remaining
}

func (s *service) expectUsed(rule *bucket.Rule, want int64) {
	s.Helper()
	if got := s.used(rule); got != want {
		s.Errorf("%d tokens of %s are used, want %d", got, rule.Name(), want)
	}
}

func (s *service) serveOn(network, address string) {
	s.listen.Do(func() {
		listener, err := net.Listen(network, address)
		setup.Must(s.T, err)
		s.address = listener.Addr()
		var server sync.WaitGroup
		server.Go(func() { _ = s.Listener(listener, fiber.ListenConfig{DisableStartupMessage: true}) })
		s.Cleanup(func() {
			listener.Close()
			server.Wait()
		})
	})
}

func (s *service) dial() net.Conn {
	s.serveOn("tcp", "127.0.0.1:0")
	conn, err := net.Dial(s.address.Network(), s.address.String())
	setup.Must(s.T, err)
	s.Cleanup(func() { conn.Close() })
	return conn
}

type response struct {
	status int
	header http.Header
	body   string
}

// requestText returns a request whose connection ends with it. line is like "GET /".
func requestText(line, body string, headers ...string) string {
	return strings.Join(append([]string{line + " HTTP/1.1", "Host: example.com", "Connection: close"}, headers...), "\r\n") + "\r\n\r\n" + body
}

// do sends a request byte for byte, and returns once the server has finished with it.
func (s *service) do(line, body string, headers ...string) response {
	s.Helper()
	conn := s.dial()
	defer conn.Close()
	_, err := io.WriteString(conn, requestText(line, body, headers...))
	setup.Must(s.T, err)
	all, err := io.ReadAll(conn)
	setup.Must(s.T, err)
	w, err := http.ReadResponse(bufio.NewReader(strings.NewReader(string(all))), nil)
	setup.Must(s.T, err)
	text, err := io.ReadAll(w.Body)
	setup.Must(s.T, err)
	return response{w.StatusCode, w.Header, string(text)}
}

func (s *service) get(target string, headers ...string) response {
	s.Helper()
	return s.do("GET "+target, "", headers...)
}

// expect gets the targets in turn, and compares their statuses with a text such as "200 429".
func (s *service) expect(want string, targets ...string) {
	s.Helper()
	var got []string
	for _, target := range targets {
		got = append(got, fmt.Sprint(s.get(target).status))
	}
	if strings.Join(got, " ") != want {
		s.Errorf("GET %v = %v, want %s", targets, got, want)
	}
}

// await waits until a condition holds.
func (s *service) await(what string, holds func() bool) {
	s.Helper()
	for deadline := time.Now().Add(time.Minute); !holds(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			s.Fatalf("gave up waiting until %s", what)
		}
	}
}

func ok(c fiber.Ctx) error { return c.SendString("ok") }

// logBuffer is a log that is safe for concurrent use.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func (s *service) expectLog(text string) {
	s.Helper()
	if !strings.Contains(s.log.String(), text) {
		s.Errorf("the log has %q, want %q", &s.log, text)
	}
}
