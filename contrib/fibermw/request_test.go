package fibermw_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/gofiber/fiber/v3"
	"github.com/gofiber/fiber/v3/middleware/adaptor"
	"github.com/valyala/fasthttp"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/fibermw"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// sendKey answers with the key under which the request was counted.
func sendKey(c fiber.Ctx) error { return c.SendString(httpmw.FromContext(c).Key) }

const (
	chunked   = "Transfer-Encoding: chunked"
	emptyBody = "0\r\n\r\n"
)

// fasthttp deletes Transfer-Encoding after an empty chunked body, and moves the last line into its place.
func TestClientCannotChooseItsAddress(t *testing.T) {
	forwarded, err := httpmw.NewAddress(httpmw.AddressConfig{TrustedHops: 1, Header: "Forwarded"})
	setup.Must(t, err)
	for name, tt := range map[string]struct {
		key     httpmw.Key
		body    string
		headers []string
	}{
		"a forged line":       {httpmw.TrustHops(1), "", []string{"X-Forwarded-For: 198.51.100.1", "x-forwarded-for: 203.0.113.7"}},
		"an empty body":       {httpmw.TrustHops(1), emptyBody, []string{chunked, "X-Forwarded-For: 198.51.100.1", "x-forwarded-for: 203.0.113.7"}},
		"Forwarded":           {forwarded, emptyBody, []string{chunked, "Forwarded: for=198.51.100.1", "Forwarded: for=203.0.113.7"}},
		"a trailer":           {forwarded, "0\r\nForwarded: for=198.51.100.1\r\n\r\n", []string{chunked, "Forwarded: for=203.0.113.7"}},
		"a single header":     {httpmw.TrustHeader("Fly-Client-IP"), "0\r\nFly-Client-IP: 198.51.100.1\r\n\r\n", []string{chunked, "Fly-Client-IP: 203.0.113.7"}},
		"a declared trailer":  {httpmw.TrustHeader("Fly-Client-IP"), "1\r\na\r\n0\r\nFly-Client-IP: 198.51.100.1\r\n\r\n", []string{chunked, "Trailer: Fly-Client-IP", "Fly-Client-IP: 203.0.113.7"}},
		"a trailer not there": {httpmw.TrustHeader("Fly-Client-IP"), emptyBody, []string{chunked, "Fly-Client-IP: 203.0.113.7", "Trailer: Fly-Client-IP"}},
	} {
		for _, config := range []fiber.Config{{}, {DisableHeaderNormalizing: true}, {StreamRequestBody: true}} {
			t.Run(name, func(t *testing.T) {
				s := newService(t, config)
				readBody := func(c fiber.Ctx) error { c.Body(); return c.Next() }
				s.Post("/", readBody, fibermw.Middleware(s.limits(tt.key).Rule("api", "5/hour")), sendKey)
				if got := s.do("POST /", tt.body, tt.headers...); got.body != "203.0.113.7" {
					t.Errorf("the response is %d %s, want the key 203.0.113.7", got.status, got.body)
				}
			})
		}
	}
}

// Fiber runs the handlers of Use even for a request that it couldn't read, but without its headers.
func TestUnreadableRequestChargesNobody(t *testing.T) {
	s, rule := newService(t, fiber.Config{BodyLimit: 10}), bucket.MustRule("api", "5/day fixed")
	var runs atomic.Int64
	s.Use(fibermw.Middleware(s.limits(everybody()).With(rule)), func(fiber.Ctx) error { runs.Add(1); return nil })
	for header, want := range map[string]int{
		chunked:                    http.StatusRequestEntityTooLarge,
		"Content-Length: many":     http.StatusBadRequest,
		"Trailer: X-Forwarded-For": http.StatusBadRequest,
	} {
		if got := s.do("POST /", "b\r\neleven byte\r\n"+emptyBody, header).status; got != want || s.used(rule) != 0 || runs.Load() != 0 {
			t.Errorf("%s: the status is %d, with %d tokens and %d runs; want %d, and none", header, got, s.used(rule), runs.Load(), want)
		}
	}

	conn := s.dial()
	fmt.Fprint(conn, "GET / HTTP/1.0\r\n\r\n")
	_, err := io.ReadAll(conn)
	setup.Must(t, err)
	if s.used(rule) != 1 || runs.Load() != 1 {
		t.Errorf("a valid request without headers has used %d tokens in %d runs, want 1 and 1", s.used(rule), runs.Load())
	}
}

func TestAddressBehindNetHTTP(t *testing.T) {
	s := newService(t)
	s.Get("/", fibermw.Middleware(s.limits(httpmw.TrustHops(1)).Rule("api", "5/hour")), sendKey)
	w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil)
	r.Header["X-Forwarded-For"] = []string{"198.51.100.1", "203.0.113.7"}
	adaptor.FiberApp(s.App)(w, r)
	if got := w.Body.String(); got != "203.0.113.7" {
		t.Errorf("key = %s, want 203.0.113.7", got)
	}
}

func TestRemoteAddr(t *testing.T) {
	s := newService(t)
	byAddr := httpmw.KeyFunc(func(r *http.Request) (string, error) { return r.RemoteAddr, nil })
	s.Get("/", fibermw.Middleware(s.limits(byAddr).Rule("api", "5/hour")), sendKey)
	for _, addr := range []net.Addr{
		&net.TCPAddr{IP: net.IP{203, 0, 113, 7}, Port: 1}, &net.TCPAddr{IP: net.ParseIP("::ffff:203.0.113.7"), Port: 65535},
		&net.TCPAddr{IP: net.ParseIP("fe80::1"), Port: 80, Zone: "eth0"}, &net.TCPAddr{Port: 80}, &net.UnixAddr{Net: "unix", Name: "@"},
	} {
		var request fasthttp.RequestCtx
		request.Init(new(fasthttp.Request), addr, nil)
		s.Handler()(&request)
		if got := string(request.Response.Body()); got != addr.String() {
			t.Errorf("RemoteAddr = %s, want %s", got, addr)
		}
	}
}

// The lines of all headers share an array, in which a repeated header must not overwrite its neighbor.
func TestRepeatedHeaders(t *testing.T) {
	s := newService(t)
	byLines := httpmw.KeyFunc(func(r *http.Request) (string, error) { return fmt.Sprint(r.Header["A"], r.Header["B"]), nil })
	s.Get("/", fibermw.Middleware(s.limits(byLines).Rule("api", "5/hour")), sendKey)
	if got := s.get("/", "A: 1", "B: 2", "a: 3", "B: 4", "A: 5").body; got != "[1 3 5] [2 4]" {
		t.Errorf("the lines are %s, want [1 3 5] [2 4]", got)
	}
}

func TestAddressOverUnixSocket(t *testing.T) {
	dir, err := os.MkdirTemp("", "") // the path of t.TempDir may be too long for a socket
	setup.Must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	address, err := httpmw.NewAddress(httpmw.AddressConfig{TrustUnix: true})
	setup.Must(t, err)
	s := newService(t)
	s.Get("/", fibermw.Middleware(s.limits(address).Rule("api", "5/hour")), sendKey)
	s.serveOn("unix", filepath.Join(dir, "s"))
	if got := s.get("/", "X-Forwarded-For: 203.0.113.7"); got.body != "203.0.113.7" {
		t.Errorf("the response is %d %s, want the key 203.0.113.7", got.status, got.body)
	}
}

// However a client hides its credential among others, the limit counts the one that the handler reads.
func TestLimitSeesWhatTheHandlerSees(t *testing.T) {
	for _, config := range []fiber.Config{{}, {DisableHeaderNormalizing: true}} {
		s := newService(t, config)
		s.Use(func(c fiber.Ctx) error {
			if c.Get("X-Sign-In") != "" {
				c.Request().Header.Set("X-User", "alice")
			}
			return c.Next()
		})
		s.Post("/header", fibermw.Middleware(s.limits(httpmw.Header("X-User")).Rule("header", "100/hour")), func(c fiber.Ctx) error {
			return c.SendString(c.Get("X-User") + "=" + httpmw.FromContext(c).Key)
		})
		for _, headers := range [][]string{
			{"X-User: a", "X-User: b"},
			{"x-user: a", "X-User: b"},
			{"X-User: a", "x-user: b"},
			{"X-User: forged", "X-Sign-In: yes"},
			{"x-user: forged", "X-Sign-In: yes"},
		} {
			got := s.do("POST /header", emptyBody, append([]string{chunked}, headers...)...)
			if seen, counted, _ := strings.Cut(got.body, "="); seen != counted {
				t.Errorf("%q, DisableHeaderNormalizing %t: the handler sees %q, and the limit %q", headers, config.DisableHeaderNormalizing, seen, counted)
			}
		}
	}
}

func TestSpellingsOfACookieShareABucket(t *testing.T) {
	s := newService(t)
	s.Get("/", fibermw.Middleware(s.limits(httpmw.Cookie("session")).Rule("api", "100/hour")), func(c fiber.Ctx) error {
		return c.SendString(c.Cookies("session") + " " + httpmw.FromContext(c).Key)
	})
	want := s.get("/", "Cookie: session=valid").body
	for _, cookie := range []string{`session=  valid`, `session="valid"`, "session=\tvalid ; session=other", `a=b;session =valid`} {
		if got := s.get("/", "Cookie: "+cookie).body; got != want {
			t.Errorf("%q: the session and its key are %q, want %q", cookie, got, want)
		}
	}
}

func TestSpellingsOfAPath(t *testing.T) {
	byPath := httpmw.KeyFunc(func(r *http.Request) (string, error) { return r.URL.Path, nil })
	for _, tt := range []struct {
		config        fiber.Config
		pattern, want string
		spellings     []string
	}{
		{fiber.Config{}, "/", "/", []string{"/", "/a/..", "/?a"}},
		{fiber.Config{}, "/login", "/login", []string{"/login", "/LOGIN", "/login/", "/Login//", "/l%6Fgin", "/health/../login", "http://example.com/login"}},
		{fiber.Config{}, "/signIn/", "/signIn/", []string{"/signIn/", "/signin", "/SIGNIN//"}},
		{fiber.Config{}, "/Users/:id/edit", "/Users/a@b/edit", []string{"/users/a@b/edit", "/USERS/a%40b/Edit/"}},
		{fiber.Config{}, "/:name", "/a%2fb", []string{"/a%2Fb", "/a%2fb"}},
		{fiber.Config{}, "/:name", "/100%", []string{"/100%", "/100%25"}},
		{fiber.Config{UnescapePath: true}, "/:name", "/a%40", []string{"/a%2540"}},
		{fiber.Config{CaseSensitive: true, StrictRouting: true}, "/:name/", "/Ab/", []string{"/Ab/"}},
	} {
		s := newService(t, tt.config)
		s.Use(fibermw.Middleware(s.limits(byPath).Rule("api", "100/hour")))
		s.Get(tt.pattern, sendKey)
		for _, target := range tt.spellings {
			if got := s.get(target); got.body != tt.want {
				t.Errorf("%s under %s: the response is %d %s, want the key %s", target, tt.pattern, got.status, got.body, tt.want)
			}
		}
	}
}

func TestPerRouteUnderUse(t *testing.T) {
	s := newService(t)
	s.Use(fibermw.Middleware(s.limits(everybody()).Rule("api", "1/hour", httpmw.PerRoute())))
	s.Get("/users/:id", ok)
	s.Group("/shop").Get("/cart", ok)
	mounted := fiber.New()
	mounted.Get("/cart", ok)
	s.Use("/other", mounted)
	s.expect("200 429 429", "/users/1", "/users/2", "/USERS/3/")
	s.expect("200 200 429", "/shop/cart", "/other/cart", "/other/cart")
	s.expect("404 429", "/missing", "/invented")
}

func TestPathValue(t *testing.T) {
	s := newService(t)
	limit := func(parameter string) fiber.Handler {
		return fibermw.Middleware(s.limits(httpmw.PathValue(parameter)).Rule("by-"+strings.ReplaceAll(parameter, "*", "rest"), "100/hour"))
	}
	s.Get("/route/:id", limit("id"), sendKey)
	s.Get("/files/*", limit("*"), sendKey)
	s.Group("/prefix/:id", limit("id")).Get("/orders", sendKey)
	s.Group("/later", limit("id")).Get("/:id", sendKey)
	for target, want := range map[string]string{
		"/route/a@b": "a@b", "/ROUTE/%61%40b/": "a@b", "/route/a%2540b": "a%40b", "/files/a/b": "a/b", "/prefix/a%40b/orders": "a@b",
	} {
		if got := s.get(target); got.body != want {
			t.Errorf("%s: the response is %d %s, want the key %s", target, got.status, got.body, want)
		}
	}
	s.expect("400", "/later/7")
	s.expectLog("path value id missing")
}

type userName string

// Fiber's strings change with the next request. The keys in the contexts of earlier ones must not.
func TestKeysOutliveTheirRequests(t *testing.T) {
	for name, key := range map[string]httpmw.Key{
		"Value":      fibermw.Value("user"),
		"named type": fibermw.Value(userName("named")),
		"Key":        fibermw.Key(func(c fiber.Ctx) string { return c.Get("X-User") }),
		"Header":     httpmw.Header("X-User"),
		"Host":       httpmw.Header("Host"),
		"PathValue":  httpmw.PathValue("user"),
	} {
		t.Run(name, func(t *testing.T) {
			s, contexts := newService(t), make(chan context.Context, 20)
			s.Use(func(c fiber.Ctx) error {
				c.Locals("user", c.Get("X-User"))
				c.Locals(userName("named"), userName(c.Get("X-User")))
				return c.Next()
			})
			s.Get("/:user", fibermw.Middleware(s.limits(key).Rule("api", "1/hour")), func(c fiber.Ctx) error {
				contexts <- c.Context()
				return nil
			})
			conn := s.dial()
			for i := range cap(contexts) {
				fmt.Fprintf(conn, "GET /u%02d HTTP/1.1\r\nHost: u%02[1]d\r\nX-User: u%02[1]d\r\n\r\n", i)
			}
			s.await("all requests are admitted", func() bool { return len(contexts) == cap(contexts) })
			for i := range cap(contexts) {
				if got, want := httpmw.FromContext(<-contexts).Key, fmt.Sprintf("u%02d", i); got != want {
					t.Fatalf("key = %s, want %s", got, want)
				}
			}
		})
	}
}

// A goroutine that limits its own work must not be charged for whoever has the fiber.Ctx by then.
func TestGoroutineSeesNoLaterRequest(t *testing.T) {
	s, first := newService(t), make(chan context.Context, 1)
	byUser := fibermw.Value("user")
	var keep sync.Once
	s.Get("/:user", func(c fiber.Ctx) error {
		c.Locals("user", c.Params("user"))
		return c.Next()
	}, fibermw.Middleware(s.limits(byUser).Rule("api", "100/hour")), func(c fiber.Ctx) error {
		keep.Do(func() { first <- c.Context() })
		return nil
	})
	s.get("/alice")
	ctx := <-first
	var later sync.WaitGroup
	defer later.Wait()
	for range 20 {
		later.Go(func() { s.get("/bob") })
		if key, err := byUser.Key(httptest.NewRequestWithContext(ctx, "GET", "/", nil)); err == nil {
			t.Fatalf("Key() = %q after the request has ended, want an error", key)
		}
	}
}
