// Package fiber2 is rate limiting middleware for Fiber v2. Copy this file into your service:
//
//	app.Use(Limit(node, bucket.MustRule("api", "100/minute"), Address(httpmw.ClientIP())))
//
// A key function can also return the user that your authentication has stored in c.Locals. The
// middleware clones each key, because Fiber reuses the memory of its strings.
package fiber2

import (
	"net/http"
	"strings"
	"time"

	"github.com/gofiber/fiber/v2"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

// Address counts by the client's address. key is httpmw.ClientIP, TrustHops or TrustHeader. Don't
// use c.IP instead: a client can forge X-Forwarded-For, or vary its IPv6 address.
func Address(key httpmw.Key) func(*fiber.Ctx) string {
	return func(c *fiber.Ctx) string {
		r := &http.Request{RemoteAddr: c.Context().RemoteAddr().String(), Header: http.Header{}}
		visitHeaders(c, func(name, value []byte) { r.Header.Add(string(name), string(value)) })
		address, _ := key.Key(r) // requests without an address share a bucket
		return address
	}
}

// visitHeaders calls f for each header line as it arrived. Only the order of the X-Forwarded-For lines
// shows which one the proxy has added, and some versions of fasthttp reorder the parsed headers, or add the
// client's trailers to them. A client could then forge its address.
func visitHeaders(c *fiber.Ctx, f func(name, value []byte)) {
	h := &c.Request().Header
	if len(h.RawHeaders()) == 0 { // a request that adaptor.FiberApp has built has only parsed headers
		//lint:ignore SA1019 the fasthttp version that Fiber v2 requires has no Header.All
		h.VisitAll(f)
		return
	}
	//lint:ignore SA1019 the fasthttp version that Fiber v2 requires has no Header.AllInOrder
	h.VisitAllInOrder(f)
}

// Limit charges one token for each request.
func Limit(limiter bucket.Limiter, rule *bucket.Rule, key func(*fiber.Ctx) string) fiber.Handler {
	return func(c *fiber.Ctx) error {
		k := strings.Clone(key(c))
		d, err := limiter.Take(c.UserContext(), rule, k, 1)
		if err != nil {
			return fiber.ErrServiceUnavailable
		}
		return serve(c, limiter.InForce(rule, k), d)
	}
}

// LimitFailures is like Limit, but refunds responses with a status below 400. Use it for logins.
func LimitFailures(limiter bucket.Limiter, rule *bucket.Rule, key func(*fiber.Ctx) string) fiber.Handler {
	return func(c *fiber.Ctx) error {
		ctx := c.UserContext()
		k := strings.Clone(key(c))
		d, err := limiter.Take(ctx, rule, k, 1)
		if err != nil {
			return fiber.ErrServiceUnavailable
		}
		if err := serve(c, limiter.InForce(rule, k), d); err != nil {
			return err
		}
		if c.Response().StatusCode() < http.StatusBadRequest {
			_ = limiter.Refund(ctx, d.Receipt) // if the refund fails, the request stays charged
		}
		return nil
	}
}

// LimitConcurrency holds a slot of a rule such as "2 concurrent" while the handler runs.
func LimitConcurrency(limiter bucket.Limiter, rule *bucket.Rule, key func(*fiber.Ctx) string) fiber.Handler {
	return func(c *fiber.Ctx) error {
		k := strings.Clone(key(c))
		release, d, err := limiter.Acquire(c.UserContext(), rule, k)
		if err != nil {
			return fiber.ErrServiceUnavailable
		}
		defer release()
		return serve(c, limiter.InForce(rule, k), d)
	}
}

// serve sets the rate limit headers, and calls the next handler if the request is allowed.
func serve(c *fiber.Ctx, rule *bucket.Rule, d bucket.Decision) error {
	if !d.Allowed {
		// Limits that ran earlier have added their remaining tokens to this header. In a refusal, it should
		// describe only the limit that has denied the request.
		c.Response().Header.Del("RateLimit")
	}
	header := http.Header{}
	httpmw.SetHeaders(header, rule, d)
	for name, values := range header {
		c.Append(name, values...)
	}
	if !d.Allowed {
		return fiber.ErrTooManyRequests
	}
	time.Sleep(d.Delay) // 0 unless the rule is a leaky bucket
	return c.Next()
}
