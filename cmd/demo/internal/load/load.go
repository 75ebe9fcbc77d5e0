// Package load sends requests to an HTTP server, and checks that the server keeps its limit.
//
//	err := load.Run(ctx, load.Config{Plan: plan, Target: target, Route: "/try?key={key}"}, os.Stdout, os.Stderr)
//
// Package loadtest sends each request when it is due, so the latencies are those that users would
// see. A status of 2xx counts as admitted and 429 as denied. The limit is part of the Config, or is
// read from the RateLimit-Policy header of the answers. A loadtest.Checker compares the admissions
// of every key with the limit, by the clock of this process. If the clock can't tell whether a
// request exceeds the limit, the request is counted as within the limit.
//
// Load tests need the consent of the server's owner. So requests to other hosts fail, unless
// Config.AnyHost is set.
package load

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/loadtest"
)

// Placeholders in Config.Route.
const (
	KeyPlaceholder   = "{key}"   // replaced by the key of the request
	LimitPlaceholder = "{limit}" // replaced by Config.LimitText
)

const (
	requestTimeout = 10 * time.Second
	maxBody        = 64 << 10 // maximum number of bytes to read from a response
)

// ErrOver means that the server admitted more requests than the limit allows.
var ErrOver = errors.New("admitted over the limit")

// ErrUnchecked means that nothing was checked, because the limit is unknown.
var ErrUnchecked = errors.New("nothing was checked, because no answer has a RateLimit-Policy; set -limit")

// Config describes a load.
type Config struct {
	loadtest.Plan
	Target    *url.URL       // scheme and host
	Route     string         // path and query, with placeholders
	Limits    []bucket.Limit // limits per key; if nil, they are read from RateLimit-Policy
	LimitText string         // Limits as text; replaces LimitPlaceholder in Route
	// HasUnusedKeys says that no other request uses the keys, before or during the load. Without that
	// promise, a key's window may have begun earlier, and the check must be looser. For example, a fixed
	// window could end just after the load begins, so twice its count may pass at once.
	HasUnusedKeys bool
	AnyHost       bool // allow targets other than this host
	JSON          bool // write the report as JSON
}

// Run sends the load. It writes one line per second to progress, and a final report to stdout, even
// if ctx ends early. It returns an error if it can't connect or every request fails. A failed check
// returns an error that matches ErrOver or ErrUnchecked.
func Run(ctx context.Context, c Config, stdout, progress io.Writer) error {
	client := newClient(c.AnyHost)
	defer client.CloseIdleConnections()
	if err := tryConnection(ctx, client, c.Target); err != nil && ctx.Err() == nil {
		return fmt.Errorf("no answer from %s: %w", c.Target, err)
	}
	return run(ctx, c, client, stdout, progress)
}

// run sends the load through client, and writes the progress lines and the report.
func run(ctx context.Context, c Config, client *http.Client, stdout, progress io.Writer) error {
	r, err := newResults(c)
	if err != nil {
		return err
	}
	urls := c.urls()
	zipf := loadtest.NewZipf(c.Keys, c.Skew)
	began := time.Now()
	// now returns nanoseconds since 1970, but doesn't follow a step of the wall clock.
	now := func() int64 { return began.UnixNano() + int64(time.Since(began)) }

	printing, stop := context.WithCancel(context.Background())
	printed := make(chan struct{})
	go func() {
		defer close(printed)
		r.printProgress(printing, began, progress)
	}()
	dropped := loadtest.Run(ctx, c.Plan, func(_ int64, due time.Time) {
		key := zipf.Key()
		asked := now()
		a, err := ask(ctx, client, urls[key])
		if err != nil && ctx.Err() != nil {
			return // canceled
		}
		r.add(key, asked, now(), time.Since(due), a, err)
	})
	stop()
	<-printed
	report := r.report(began, time.Since(began), dropped)
	if err := report.write(stdout, c.JSON); err != nil {
		return err
	}
	return report.err()
}

// urls returns the URL for each key.
func (c Config) urls() []string {
	urls := make([]string, c.Keys)
	for i := range urls {
		route := strings.ReplaceAll(c.Route, KeyPlaceholder, url.QueryEscape(keyName(i)))
		urls[i] = strings.TrimSuffix(c.Target.String(), "/") + strings.ReplaceAll(route, LimitPlaceholder, url.QueryEscape(c.LimitText))
	}
	return urls
}

func keyName(key int) string { return "user-" + strconv.Itoa(key+1) }

// newClient returns a client without proxy that follows no redirect. Unless anyHost is set, the
// client connects only to loopback addresses, even if a name resolves to another address.
func newClient(anyHost bool) *http.Client {
	dialer := &net.Dialer{Timeout: requestTimeout}
	if !anyHost {
		dialer.Control = func(_, address string, _ syscall.RawConn) error {
			if a, err := netip.ParseAddrPort(address); err != nil || !a.Addr().IsLoopback() {
				return fmt.Errorf("%s is another host; use -any-host if you are allowed to test that host", address)
			}
			return nil
		}
	}
	return &http.Client{
		Timeout:       requestTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			DialContext:         dialer.DialContext,
			MaxIdleConnsPerHost: 512,
			DisableCompression:  true,
		},
	}
}

// tryConnection connects once, so that a wrong address gives one error instead of many.
func tryConnection(ctx context.Context, client *http.Client, target *url.URL) error {
	port := target.Port()
	if port == "" {
		port = target.Scheme // "http" and "https" are names of ports, too
	}
	conn, err := client.Transport.(*http.Transport).DialContext(ctx, "tcp", net.JoinHostPort(target.Hostname(), port))
	if err != nil {
		return err
	}
	return conn.Close()
}

// answer holds the relevant parts of a response.
type answer struct {
	status   int
	policy   string // RateLimit-Policy
	degraded bool   // the JSON body of /try reported a degraded decision
}

func ask(ctx context.Context, client *http.Client, url string) (a answer, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return a, err
	}
	response, err := client.Do(request)
	if err != nil {
		return a, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxBody))
	return answer{response.StatusCode, strings.Join(response.Header.Values("RateLimit-Policy"), ", "), strings.Contains(string(body), `"degraded":true`)}, err
}

// Bounds converts limits to bounds for a loadtest.Checker. If it is unknown when a limit's windows
// begin, the bound is a looser one that holds wherever they begin. Bounds fails if a limit can't be
// checked.
func (c Config) Bounds(limits []bucket.Limit) (bounds []loadtest.Bound, err error) {
	for _, l := range limits {
		b, err := loadtest.BoundOf(l)
		if err != nil {
			return nil, err
		}
		if !c.knowsWindowStarts(l) {
			b = b.AsRate()
		}
		bounds = append(bounds, b)
	}
	return bounds, nil
}

// knowsWindowStarts reports whether the load can tell when the windows of a limit begin. It is true for
// a limit without windows. An aligned window follows the server's clock, and any other window begins
// with a key's first request.
func (c Config) knowsWindowStarts(l bucket.Limit) bool {
	switch {
	case l.Algorithm != bucket.FixedWindow && l.Algorithm != bucket.SlidingWindow:
		return true
	case l.Aligned && c.AnyHost:
		return false // the clock of another host may differ from this one's
	}
	return c.HasUnusedKeys || l.Aligned
}
