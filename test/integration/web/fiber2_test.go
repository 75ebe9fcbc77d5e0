package web

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/gofiber/fiber/v2"
	"github.com/gofiber/fiber/v2/middleware/adaptor"
	"github.com/valyala/fasthttp"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/examples/parts/fiber2"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/operator"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// Behind each middleware, a handler still has its route parameters and its user.
func TestFiber2Limits(t *testing.T) {
	node := setup.Node(t, cluster.Config{})
	app := fiber.New()
	get := func(target string) (string, http.Header) {
		response, err := app.Test(httptest.NewRequest("GET", target, nil), -1)
		if err != nil {
			return err.Error(), nil
		}
		defer response.Body.Close()
		body, _ := io.ReadAll(response.Body)
		return fmt.Sprintf("%d %s", response.StatusCode, body), response.Header
	}
	user := func(c *fiber.Ctx) string { return c.Locals("user").(string) }
	handler := func(c *fiber.Ctx) error {
		switch c.Params("id") {
		case "error":
			return fiber.ErrUnauthorized
		case "status":
			return c.SendStatus(http.StatusUnauthorized)
		case "nested":
			second, _ := get("/slots/7")
			return c.SendString("meanwhile " + second)
		}
		return c.SendString(user(c) + " " + c.Params("id"))
	}
	app.Use(func(c *fiber.Ctx) error {
		c.Locals("user", c.Query("user", "alice"))
		return c.Next()
	})
	app.Get("/rate/:id", fiber2.Limit(node, bucket.MustRule("rate", "1/hour"), user), handler)
	app.Get("/address/:id", fiber2.Limit(node, bucket.MustRule("address", "1/hour"), fiber2.Address(httpmw.ClientIP())), handler)
	app.Get("/login/:id", fiber2.LimitFailures(node, bucket.MustRule("login", "2/hour"), user), handler)
	app.Get("/both/:id", fiber2.Limit(node, bucket.MustRule("outer", "60/hour"), user), fiber2.Limit(node, bucket.MustRule("inner", "0/hour"), user), handler)
	app.Get("/slots/:id", fiber2.LimitConcurrency(node, bucket.MustRule("slots", "1 concurrent"), user), handler)

	const served, failed, denied = "200 alice 7", "401 Unauthorized", "429 Too Many Requests"
	for _, tt := range []struct{ target, want string }{
		{"/rate/7", served}, {"/rate/7", denied}, {"/rate/8?user=bob", "200 bob 8"},
		{"/address/7", served}, {"/address/8?user=bob", denied},
		{"/login/7", served}, {"/login/7", served}, {"/login/7", served},
		{"/login/error", failed}, {"/login/status", failed}, {"/login/7", denied},
		{"/slots/nested", "200 meanwhile " + denied}, {"/slots/error", failed}, {"/slots/7", served},
	} {
		got, header := get(tt.target)
		if got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.target, got, tt.want)
		}
		if header.Get("RateLimit") == "" || (header.Get("Retry-After") != "") != (got == denied) {
			t.Errorf("%s: got %q with the headers %v, want RateLimit always, and Retry-After only if denied", tt.target, got, header)
		}
	}

	if _, header := get("/both/7"); header.Get("RateLimit") != `"0 per 1 hour";r=0` {
		t.Errorf("RateLimit under nested limits = %s, want only the one that denied", header.Get("RateLimit"))
	}
	setup.Must(t, operator.Change(node, nil, "mode shadow"))
	for _, target := range []string{"/rate/7?user=eve", "/login/7?user=eve"} {
		if _, header := get(target); header.Get("RateLimit") != "" {
			t.Errorf("%s: RateLimit under the kill switch = %s, want none", target, header.Get("RateLimit"))
		}
	}
}

// Each case sends 100 requests under a limit of 5.
func TestFiber2Address(t *testing.T) {
	proxies := netip.MustParsePrefix("10.0.0.0/8")
	for name, tt := range map[string]struct {
		key       httpmw.Key
		peer      string   // # is the number of the request
		forwarded []string // the lines of X-Forwarded-For
		runs      int
	}{
		"a forged header":                {httpmw.ClientIP(), "203.0.113.7", []string{"198.51.100.#"}, 5},
		"a forged header behind a proxy": {httpmw.ClientIP(proxies), "10.0.0.1", []string{"198.51.100.#, 203.0.113.7"}, 5},
		"a forged line behind a proxy":   {httpmw.TrustHops(1), "10.0.0.1", []string{"198.51.100.#", "203.0.113.7"}, 5},
		"an undeclared proxy":            {httpmw.ClientIP(), "10.0.0.1", []string{"198.51.100.#"}, 5},
		"one IPv6 network":               {httpmw.ClientIP(), "2001:db8::#", nil, 5},
		"no address":                     {httpmw.ClientIP(), "", nil, 5},
		"many clients":                   {httpmw.ClientIP(), "203.0.113.#", nil, 100},
		"many clients behind a proxy":    {httpmw.TrustHops(1), "10.0.0.1", []string{"203.0.113.#"}, 100},
	} {
		t.Run(name, func(t *testing.T) {
			node := setup.Node(t, cluster.Config{})
			runs := 0
			app := fiber.New(fiber.Config{ProxyHeader: fiber.HeaderXForwardedFor, EnableIPValidation: true})
			app.Get("/", fiber2.Limit(node, bucket.MustRule("api", "5/hour"), fiber2.Address(tt.key)), func(*fiber.Ctx) error {
				runs++
				return nil
			})
			handle := app.Handler()
			for i := range 100 {
				numbered := strings.NewReplacer("#", fmt.Sprint(i)).Replace
				var c fasthttp.RequestCtx
				c.Init(new(fasthttp.Request), &net.TCPAddr{IP: net.ParseIP(numbered(tt.peer)), Port: 4000 + i}, nil)
				c.Request.Header.DisableNormalizing() // as with Config.DisableHeaderNormalizing

				// After an empty chunked body, some versions of fasthttp reorder the headers.
				request := "GET / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n"
				for _, line := range tt.forwarded {
					request += "x-forwarded-for: " + numbered(line) + "\r\n"
				}
				setup.Must(t, c.Request.Read(bufio.NewReader(strings.NewReader(request+"\r\n0\r\n\r\n"))))
				handle(&c)
			}
			if runs != tt.runs {
				t.Errorf("runs of the handler = %d, want %d", runs, tt.runs)
			}
		})
	}
}

// adaptor.FiberApp builds the request itself, so it has no raw headers.
func TestFiber2AddressBehindNetHTTP(t *testing.T) {
	app := fiber.New()
	app.Get("/", func(c *fiber.Ctx) error { return c.SendString(fiber2.Address(httpmw.TrustHops(1))(c)) })
	w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil)
	r.Header["X-Forwarded-For"] = []string{"198.51.100.1", "203.0.113.7"}
	adaptor.FiberApp(app)(w, r)
	if got := w.Body.String(); got != "203.0.113.7" {
		t.Errorf("address = %s, want 203.0.113.7", got)
	}
}
