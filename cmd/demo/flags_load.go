package main

import (
	"context"
	"flag"
	"io"
	"net"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cmd/demo/internal/load"
)

const loadUsage = `Usage: demo load [flags]    send load to a server, and check that the server keeps the limit

Flags:
`

// tryURL is the default of -route. The route accepts any limit for any key. Each run adds a random
// suffix to the keys, so that their buckets are unused. The check of a window limit is exact only if the
// load's own first request opens the window.
const tryURL = "/try?limit=" + load.LimitPlaceholder + "&key=" + load.KeyPlaceholder

// runLoad runs "demo load".
func runLoad(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	c, err := parseLoad(args, stdout)
	if err != nil {
		return err
	}
	return load.Run(ctx, c, stdout, stderr)
}

func parseLoad(args []string, stdout io.Writer) (c load.Config, err error) {
	fs := flag.NewFlagSet("demo load", flag.ContinueOnError)
	target := fs.String("target", "http://127.0.0.1:8080", "`url` of the server: scheme, host and port")
	fs.IntVar(&c.Rate, "rate", 200, "requests per second; a request doesn't wait for earlier answers")
	fs.IntVar(&c.Keys, "keys", 1, "number of keys: user-1, user-2 and so on replace "+load.KeyPlaceholder+" in -route")
	fs.Float64Var(&c.Skew, "skew", 0, "how uneven the keys are: the requests for the k-th key are proportional to 1/k^skew")
	fs.DurationVar(&c.Duration, "duration", 10*time.Second, "how long to send; after Ctrl-C the summary appears at once")
	fs.StringVar(&c.Route, "route", "", "`path` and query of the requests (default "+tryURL+"-RANDOM)")
	fs.StringVar(&c.LimitText, "limit", "", "the `limit` of each key, as in 20/second burst 40 (default the RateLimit-Policy of the answers, or 10/second without -route)")
	fs.BoolVar(&c.JSON, "json", false, "write the summary as JSON")
	fs.BoolVar(&c.AnyHost, "any-host", false, "allow requests to other hosts")
	if err := parseFlags(fs, args, stdout, loadUsage); err != nil {
		return c, err
	}
	if err := c.Check(func(field string) string { return "-" + field }); err != nil {
		return c, usageError{err}
	}
	if c.Target, err = parseTarget(*target, c.AnyHost); err != nil {
		return c, err
	}
	if c.Route == "" {
		c.Route, c.HasUnusedKeys = tryURL+"-"+randomSuffix(), true
		if c.LimitText == "" {
			c.LimitText = "10/second"
		}
	}
	return c, checkRoute(&c)
}

func parseTarget(text string, anyHost bool) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" {
		return nil, usagef("-target %q must be a URL such as http://127.0.0.1:8080; put the path in -route", text)
	}
	a, err := netip.ParseAddr(u.Hostname())
	if !anyHost && u.Hostname() != "localhost" && (err != nil || !a.IsLoopback()) {
		return nil, usagef("-target %s is another host; use -any-host if you are allowed to test that host", u.Hostname())
	}
	if _, port, err := net.SplitHostPort(u.Host); err == nil {
		if _, err := parsePort(net.JoinHostPort(u.Hostname(), port)); err != nil {
			return nil, usagef("-target: %w", err)
		}
	}
	return u, nil
}

// checkRoute checks that -route, -keys and -limit are consistent, and parses the limit into
// c.Limits.
func checkRoute(c *load.Config) (err error) {
	switch {
	case !strings.HasPrefix(c.Route, "/"):
		return usagef("-route %q doesn't begin with a slash", c.Route)
	case c.Keys > 1 && !strings.Contains(c.Route, load.KeyPlaceholder):
		return usagef("-keys %d: -route has no %s, so all requests have the same key", c.Keys, load.KeyPlaceholder)
	case c.LimitText == "" && strings.Contains(c.Route, load.LimitPlaceholder):
		return usagef("-route has %s; set -limit as well", load.LimitPlaceholder)
	case c.LimitText == "":
		return nil
	}
	if c.Limits, err = bucket.ParseLimits(c.LimitText); err != nil {
		return usagef("-limit: %w", err)
	}
	if _, err := c.Bounds(c.Limits); err != nil {
		return usagef("-limit: %w", err)
	}
	return nil
}
