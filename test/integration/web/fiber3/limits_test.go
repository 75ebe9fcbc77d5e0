package fiber3

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/gofiber/fiber/v3"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// Behind each middleware, a handler still has its route parameters and its user.
func TestLimits(t *testing.T) {
	node, err := cluster.Start(t.Context(), cluster.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	app := fiber.New()
	get := func(target string) (string, http.Header) {
		response, err := app.Test(httptest.NewRequest("GET", target, nil), fiber.TestConfig{})
		if err != nil {
			return err.Error(), nil
		}
		defer response.Body.Close()
		body, _ := io.ReadAll(response.Body)
		return fmt.Sprintf("%d %s", response.StatusCode, body), response.Header
	}
	user := func(c fiber.Ctx) string { return c.Locals("user").(string) }
	handler := func(c fiber.Ctx) error {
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
	app.Use(func(c fiber.Ctx) error {
		c.Locals("user", c.Query("user", "alice"))
		return c.Next()
	})
	app.Get("/rate/:id", Limit(node, bucket.MustRule("rate", "1/hour"), user), handler)
	app.Get("/address/:id", Limit(node, bucket.MustRule("address", "1/hour"), fiber.Ctx.IP), handler)
	app.Get("/login/:id", LimitFailures(node, bucket.MustRule("login", "2/hour"), user), handler)
	app.Get("/slots/:id", LimitConcurrency(node, bucket.MustRule("slots", "1 concurrent"), user), handler)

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
			t.Errorf("%s: got %q with the header %v", tt.target, got, header)
		}
	}
}
