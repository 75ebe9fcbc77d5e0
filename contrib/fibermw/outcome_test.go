package fibermw_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gofiber/fiber/v3"
	"github.com/gofiber/fiber/v3/middleware/adaptor"
	recoverer "github.com/gofiber/fiber/v3/middleware/recover"
	"github.com/gofiber/fiber/v3/middleware/timeout"
	"github.com/valyala/fasthttp"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/fibermw"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

func returns(err error) fiber.Handler { return func(fiber.Ctx) error { return err } }

func TestOnlyStatus(t *testing.T) {
	wrongPassword, invalid, redirected := errors.New("wrong password"), errors.New("invalid"), errors.New("redirected")
	statuses := map[error]int{wrongPassword: 401, invalid: 422, redirected: 302, fiber.ErrForbidden: 401, fiber.ErrGone: 404}
	for name, tt := range map[string]struct {
		handler fiber.Handler
		status  int
		used    int64
		err     error // what an earlier middleware gets
	}{
		"a success":            {ok, 200, 0, nil},
		"no body":              {returns(nil), 200, 0, nil},
		"a redirect":           {func(c fiber.Ctx) error { return c.Redirect().To("/") }, 303, 0, nil},
		"the status":           {func(c fiber.Ctx) error { return c.SendStatus(401) }, 401, 1, nil},
		"Fiber's error":        {returns(fiber.ErrUnauthorized), 401, 1, fiber.ErrUnauthorized},
		"another of Fiber's":   {returns(fiber.ErrBadRequest), 400, 0, fiber.ErrBadRequest},
		"an own error":         {returns(wrongPassword), 401, 1, wrongPassword},
		"another own error":    {returns(invalid), 422, 0, invalid},
		"changed to 401":       {returns(fiber.ErrForbidden), 401, 1, fiber.ErrForbidden},
		"changed to another":   {returns(fiber.ErrGone), 404, 1, fiber.ErrGone},
		"changed to a success": {returns(redirected), 302, 1, redirected},
		"a panic":              {func(fiber.Ctx) error { panic(invalid) }, 422, 1, invalid},
	} {
		t.Run(name, func(t *testing.T) {
			handled, seen := make(chan error, 2), make(chan error, 1)
			s := newService(t, fiber.Config{ErrorHandler: func(c fiber.Ctx, err error) error {
				handled <- err
				if status, ok := statuses[err]; ok {
					return c.SendStatus(status)
				}
				return fiber.DefaultErrorHandler(c, err)
			}})
			rule := bucket.MustRule("login", "5/day fixed")
			s.Use(func(c fiber.Ctx) error {
				err := c.Next()
				seen <- err
				return err
			}, recoverer.New())
			s.Get("/", fibermw.Middleware(s.limits(everybody()).With(rule, httpmw.OnlyStatus(401)).With(slotRule())), tt.handler)

			if got := s.get("/"); got.status != tt.status || got.header.Get("RateLimit") == "" {
				t.Errorf("the response is %v, want %d with RateLimit", got, tt.status)
			}
			if got := s.used(rule); got != tt.used || !s.hasFreeSlot() {
				t.Errorf("%d tokens are used, want %d, and a free slot", got, tt.used)
			}
			if err := <-seen; err != tt.err || len(handled) > 1 || (len(handled) == 1) != (err != nil) {
				t.Errorf("the first middleware gets %v, and the error handler runs %d times; want %v, handled once", err, len(handled), tt.err)
			}
		})
	}
}

// Tracing and timeouts cancel their contexts when they return, which is before an error gets its status.
func TestErrorIsRefundedUnlessItsContextHadEnded(t *testing.T) {
	for name, tt := range map[string]struct {
		handler func(ctx *endingContext)
		used    int64
	}{
		"in time":  {func(*endingContext) {}, 0},
		"canceled": {func(ctx *endingContext) { ctx.cancel() }, 1},
		"too late": {func(ctx *endingContext) { ctx.isLate.Store(true) }, 1},
	} {
		t.Run(name, func(t *testing.T) {
			s, rule := newService(t), bucket.MustRule("quota", "5/day fixed")
			ownErrorsAreFree := httpmw.CostAfter(func(status int, _ http.Header) int64 {
				if status >= 500 {
					return 0
				}
				return 1
			})
			ctx := new(endingContext)
			s.Use(func(c fiber.Ctx) error {
				ctx.Context, ctx.cancel = context.WithCancel(c.Context())
				defer ctx.cancel()
				defer ctx.isLate.Store(true)
				c.SetContext(ctx)
				return c.Next()
			})
			s.Get("/", fibermw.Middleware(s.limits(everybody()).With(rule, ownErrorsAreFree)), func(fiber.Ctx) error {
				tt.handler(ctx)
				return errors.New("bug")
			})
			s.expect("500", "/")
			s.expectUsed(rule, tt.used)
		})
	}
}

// endingContext is a context whose deadline a test can let pass.
type endingContext struct {
	context.Context
	cancel func()
	isLate atomic.Bool
}

func (ctx *endingContext) Deadline() (time.Time, bool) { return time.Unix(1, 0), ctx.isLate.Load() }

func slotRule() *bucket.Rule { return bucket.MustRule("slots", "1 concurrent") }

func (s *service) hasFreeSlot() bool {
	release, d, err := s.node.Acquire(s.Context(), slotRule(), "everybody")
	setup.Must(s.T, err)
	if d.Allowed {
		release()
	}
	return d.Allowed
}

func TestCostAfterSeesTheResponse(t *testing.T) {
	s, rule := newService(t), bucket.MustRule("rows", "100/day fixed")
	rows := httpmw.CostAfter(func(status int, h http.Header) int64 { return int64(len(h.Get("X-Rows")) + status/100) })
	s.Get("/", fibermw.Middleware(s.limits(everybody()).With(rule, rows)), func(c fiber.Ctx) error {
		c.Set("X-Rows", "12345")
		return nil
	})
	if got := s.get("/").header.Get("RateLimit"); !strings.Contains(got, "r=93") {
		t.Errorf("RateLimit = %s, want r=93", got)
	}
}

// The maps for response headers are reused, but neither their fields nor one that a user has seen.
func TestResponseHeaderStaysWithItsRequest(t *testing.T) {
	s, kept := newService(t), make(chan http.Header, 10)
	keep := httpmw.CostAfter(func(_ int, h http.Header) int64 {
		kept <- h
		return 1
	})
	limits := s.limits(everybody())
	s.Get("/:id", fibermw.Middleware(limits.Rule("outer", "100/day")), fibermw.Middleware(limits.Rule("inner", "50/day", keep)), func(c fiber.Ctx) error {
		c.Set("X-"+c.Params("id"), "yes")
		return nil
	})
	for i := range cap(kept) {
		if h := s.get(fmt.Sprint("/", i)).header; h.Get(fmt.Sprint("X-", i-1)) != "" {
			t.Errorf("response %d has %v, want no header of the one before", i, h)
		}
	}
	for i := range cap(kept) {
		if h := <-kept; h.Get(fmt.Sprint("X-", i)) == "" {
			t.Errorf("the header that CostAfter got for response %d has become %v", i, h)
		}
	}
}

func TestPanicOfCostAfterEndsOnlyItsRequest(t *testing.T) {
	s := newService(t)
	s.Use(recoverer.New())
	s.Use(fibermw.Middleware(s.limits(everybody()).With(slotRule()).Rule("api", "9/day", httpmw.CostAfter(func(int, http.Header) int64 { panic("bug") }))))
	s.Get("/", ok)
	s.expect("500 404 500", "/", "/missing", "/")
	s.expectLog("panic=bug")
}

// A stream holds its slot and its estimate until it ends, and may set its cost until then.
func TestStream(t *testing.T) {
	for name, tt := range map[string]struct {
		isHijacked, hangsUp bool
		cost, used          int64
	}{
		"to the end": {cost: 30, used: 30},
		"hijacked":   {isHijacked: true, cost: 3, used: 3},
		"a hang-up":  {hangsUp: true, cost: 0, used: 10},
		"no cost":    {cost: 0, used: 10},
	} {
		t.Run(name, func(t *testing.T) {
			s, rule, proceed := newService(t), bucket.MustRule("tokens", "100/day fixed"), make(chan struct{})
			s.Get("/", fibermw.Middleware(s.limits(everybody()).With(rule, httpmw.Cost(10), httpmw.CostByHandler()).With(slotRule())), func(c fiber.Ctx) error {
				ctx := c.Context()
				stream := func(w *bufio.Writer) {
					fmt.Fprintln(w, "begun")
					_ = w.Flush()
					<-proceed
					for tt.hangsUp && w.Flush() == nil {
						fmt.Fprintln(w, "more")
					}
					httpmw.SetCost(ctx, tt.cost)
				}
				if tt.isHijacked {
					c.Hijack(func(conn net.Conn) { stream(bufio.NewWriter(conn)) })
					return c.SendStatus(http.StatusSwitchingProtocols)
				}
				return c.SendStreamWriter(stream)
			})
			conn := s.dial()
			fmt.Fprint(conn, "GET / HTTP/1.1\r\nHost: example.com\r\n\r\n")
			for lines := bufio.NewScanner(conn); lines.Scan() && lines.Text() != "begun"; {
			}
			if s.hasFreeSlot() || s.used(rule) != 10 {
				t.Errorf("during the stream %d tokens are used; want 10, and no free slot", s.used(rule))
			}
			if tt.hangsUp {
				conn.Close()
			}
			close(proceed)
			s.await("the slot is free", s.hasFreeSlot)
			if got := s.used(rule); got != tt.used {
				t.Errorf("%d tokens are used, want %d", got, tt.used)
			}
		})
	}
}

// The server answers these upgrades with 101, but starts no handler and reports no end.
func TestUpgradeThatClosesFreesItsSlot(t *testing.T) {
	for _, request := range []string{
		"GET / HTTP/1.1\r\nHost: example.com\r\nConnection: Upgrade, close\r\n\r\n",
		"GET / HTTP/1.0\r\nHost: example.com\r\nConnection: Upgrade\r\n\r\n",
		"GET /?close HTTP/1.1\r\nHost: example.com\r\nConnection: Upgrade\r\n\r\n",
	} {
		s := newService(t)
		s.Get("/", fibermw.Middleware(s.limits(everybody()).With(slotRule())), func(c fiber.Ctx) error {
			if c.RequestCtx().QueryArgs().Has("close") {
				c.RequestCtx().SetConnectionClose()
			}
			c.Hijack(func(net.Conn) { t.Errorf("%q: the server has started the handler, so it needs its slot", request) })
			return c.SendStatus(http.StatusSwitchingProtocols)
		})
		conn := s.dial()
		fmt.Fprint(conn, request)
		_, err := io.ReadAll(conn)
		setup.Must(t, err)
		if !s.hasFreeSlot() {
			t.Errorf("%q: the connection is closed, but still has its slot", request)
		}
	}
}

// The server drops an upgrade whose 101 it can't send. A context that refers to the request must not
// keep the slot taken.
func TestFailedUpgradeFreesItsSlot(t *testing.T) {
	s, arrived := newService(t), make(chan struct{})
	s.Use(func(c fiber.Ctx) error {
		c.SetContext(context.WithValue(c.RequestCtx(), userName("user"), "alice"))
		return c.Next()
	})
	s.Use(fibermw.Middleware(s.limits(everybody()).Rule("api", "5/day")))
	s.Get("/", fibermw.Middleware(s.limits(everybody()).With(slotRule())), func(c fiber.Ctx) error {
		close(arrived)
		_, _ = io.Copy(io.Discard, c.RequestCtx().Conn()) // until the reset has arrived
		c.Hijack(func(net.Conn) { t.Errorf("the server has started the handler for %v", c.Context()) })
		return c.SendStatus(http.StatusSwitchingProtocols)
	})
	conn := s.dial().(*net.TCPConn)
	fmt.Fprint(conn, "GET / HTTP/1.1\r\nHost: example.com\r\nConnection: Upgrade\r\n\r\n")
	<-arrived
	setup.Must(t, conn.SetLinger(0))
	conn.Close()
	s.await("the slot is free", func() bool {
		runtime.GC()
		return s.hasFreeSlot()
	})
}

// The context of a stream or a goroutine stays that of its request.
func TestContextOutlivesTheMiddleware(t *testing.T) {
	s, contexts := newService(t), make(chan context.Context, 1)
	deadline := time.Now().Add(time.Hour)
	parent, cancel := context.WithDeadline(context.WithValue(t.Context(), userName("user"), "alice"), deadline)
	defer cancel()
	s.Use(func(c fiber.Ctx) error {
		c.SetContext(parent)
		return c.Next()
	})
	limits := s.limits(everybody())
	s.Get("/", fibermw.Middleware(limits.Rule("outer", "2/day")), fibermw.Middleware(limits.Rule("inner", "5/day")), func(c fiber.Ctx) error {
		contexts <- c.Context()
		return nil
	})
	s.get("/")
	ctx := <-contexts
	end, _ := ctx.Deadline()
	if user, rule := ctx.Value(userName("user")), httpmw.FromContext(ctx).Rule; user != "alice" || rule != "outer" || !end.Equal(deadline) || ctx.Err() != nil {
		t.Errorf("the context has %v, %s, %v and %v; want alice, outer, %v and no error", user, rule, end, ctx.Err(), deadline)
	}
	cancel()
	<-ctx.Done()
}

// A handler that has timed out goes on, and must neither race with the limit nor become free.
func TestTimeout(t *testing.T) {
	for _, isLimitFirst := range []bool{true, false} {
		s, rule := newService(t), bucket.MustRule("login", "5/day fixed")
		limit := fibermw.Middleware(s.limits(everybody()).With(rule, httpmw.OnlyStatus(401)).With(slotRule()))
		done := make(chan struct{})
		slow := func(c fiber.Ctx) error {
			defer close(done)
			<-c.Context().Done()
			s.await("Fiber has given up", c.IsAbandoned)
			c.Set("X-Late", "yes")
			return c.SendStreamWriter(func(*bufio.Writer) {})
		}
		config := timeout.Config{Timeout: 200 * time.Millisecond}
		if isLimitFirst {
			s.Get("/", limit, timeout.New(slow, config))
		} else {
			s.Get("/", timeout.New(next, config), limit, slow)
		}
		s.expect("503", "/")
		<-done
		s.await("the slot is free", s.hasFreeSlot)
		if got := s.used(rule); got != 1 {
			t.Errorf("limit first: %t; %d tokens are used, want 1", isLimitFirst, got)
		}
	}
}

// After a timeout, fasthttp forgets a request without closing its values.
func TestDroppedStreamFreesItsSlot(t *testing.T) {
	s := newService(t)
	s.Get("/", fibermw.Middleware(s.limits(everybody()).With(slotRule())), func(c fiber.Ctx) error {
		c.RequestCtx().TimeoutErrorWithCode("too late", fasthttp.StatusServiceUnavailable)
		return c.SendStream(strings.NewReader("never sent"))
	})
	s.expect("503", "/")
	s.await("the slot is free", func() bool {
		runtime.GC()
		return s.hasFreeSlot()
	})
}

func TestAdaptorIsReported(t *testing.T) {
	s, rule := newService(t), bucket.MustRule("login", "5/day fixed")
	var requests atomic.Int64
	s.Use(fibermw.Middleware(s.limits(everybody()).With(rule, httpmw.OnlyStatus(401)).With(slotRule())))
	s.Get("/stream", func(c fiber.Ctx) error {
		requests.Add(1)
		return c.SendStream(io.LimitReader(strings.NewReader("stream"), 6))
	})
	for _, target := range []string{"/stream", "/missing", "/stream"} {
		adaptor.FiberApp(s.App)(httptest.NewRecorder(), httptest.NewRequest("GET", target, nil))
	}
	if requests.Load() != 2 || !s.hasFreeSlot() || s.used(rule) != 1 {
		t.Errorf("%d streams have run, and %d tokens are used; want 2, 1 for the error, and a free slot", requests.Load(), s.used(rule))
	}
	s.expectLog("a concurrency limit has no effect")
	s.expectLog("a limit can't see how a request has ended")
}
