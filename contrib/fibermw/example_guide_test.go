package fibermw_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gofiber/fiber/v3"
	"github.com/gofiber/fiber/v3/middleware/static"
	"github.com/gofiber/fiber/v3/middleware/timeout"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/fibermw"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// These tests run the code of docs/frameworks.md.

func TestHandlerKeepsItsSlotAfterATimeout(t *testing.T) {
	s, proceed := newService(t), make(chan struct{})
	var runs atomic.Int64
	app, limit := s.App, s.limits(everybody()).Rule("reports", "2 concurrent")
	report := func(c fiber.Ctx) error {
		runs.Add(1)
		<-proceed
		return nil
	}
	config := timeout.Config{Timeout: 20 * time.Millisecond}

	app.Get("/report", timeout.New(fibermw.Middleware(limit), config), report)

	// On a slow machine, any request may time out before the limit has decided it.
	s.await("two handlers run", func() bool { return s.get("/report").status == 503 && runs.Load() >= 2 })
	s.await("a request is refused", func() bool { return s.get("/report").status == 429 || runs.Load() > 2 })
	if got := runs.Load(); got != 2 {
		t.Errorf("%d handlers run, want 2", got)
	}
	close(proceed)
	s.await("a slot is free", func() bool { return s.get("/report").status == 200 })
}

func TestFilesAreFreeAndRoutesAreNot(t *testing.T) {
	s := newService(t)
	app, api := s.App, s.limits(everybody()).Rule("api", "2/day", httpmw.PerRoute())
	dir, search := ".", ok

	app.Use(static.New(dir)) // files are free
	app.Use(fibermw.Middleware(api))
	app.Get("/search", search)

	app.Get("/export", ok)
	s.expect("200 200 200", "/go.mod", "/go.mod", "/go.mod")
	s.expect("200 200 429 200", "/search", "/search", "/search", "/export")
}

// serve answers on addr until ctx is done, for example on SIGTERM.
func serve(ctx context.Context, addr string, node *cluster.Node, app *fiber.App) error {
	err := app.Listen(addr, fiber.ListenConfig{GracefulContext: ctx})
	return errors.Join(err, node.Close())
}

func TestShutdownWaitsForTheCostOfAHandler(t *testing.T) {
	s, rule := newService(t), bucket.MustRule("tokens", "100/day fixed")
	ctx, terminate := context.WithCancel(t.Context())
	addresses := make(chan string, 1)
	s.Hooks().OnListen(func(at fiber.ListenData) error {
		addresses <- net.JoinHostPort(at.Host, at.Port)
		return nil
	})
	var used atomic.Int64
	s.Use(func(c fiber.Ctx) error {
		defer func() { used.Store(s.used(rule)) }()
		return c.Next()
	})
	s.Get("/", fibermw.Middleware(s.limits(everybody()).With(rule, httpmw.Cost(10), httpmw.CostByHandler())), func(c fiber.Ctx) error {
		terminate()
		<-c.RequestCtx().Done()            // the server has closed its listener
		time.Sleep(100 * time.Millisecond) // enough to close the node, if nothing waits
		httpmw.SetCost(c, 30)
		return nil
	})
	var client sync.WaitGroup
	defer client.Wait()
	client.Go(func() {
		if response, err := http.Get("http://" + <-addresses); err == nil {
			response.Body.Close()
		}
	})
	setup.Must(t, serve(ctx, "127.0.0.1:0", s.node, s.App))
	if got := used.Load(); got != 30 || strings.Contains(s.log.String(), "WARN") {
		t.Errorf("%d tokens are used when serve returns, and the log has %q; want 30, and no warning", got, &s.log)
	}
}
