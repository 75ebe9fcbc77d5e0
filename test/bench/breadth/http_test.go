package breadth

import (
	"context"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-chi/httprate"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
)

// httpSetup is a shape with the options that httpmw and the frameworks share.
type httpSetup struct {
	shape
	options       []httpmw.Option
	sharedPenalty bool
}

func httpSetups() (setups []httpSetup) {
	for _, s := range append(rateShapes(), concurrent()) {
		setups = append(setups, httpSetup{shape: s})
	}
	with := func(name string, options ...httpmw.Option) httpSetup {
		return httpSetup{shape: shape{name, oneRule().limits}, options: options}
	}
	costAfter := httpmw.CostAfter(func(int, http.Header) int64 { return 2 })
	login := shape{"a login with OnlyStatus and 2 keys", []limit{hourly(0, byAddress), hourly(1, byUser)}}
	return append(setups,
		with("OnlyStatus", httpmw.OnlyStatus(http.StatusUnauthorized)),
		with("CostBy", httpmw.CostBy(func(*http.Request) (int64, error) { return 2, nil })),
		with("CostAfter", costAfter),
		with("CostByHandler", httpmw.CostByHandler(), httpmw.Cost(1)),
		with("PeekFirst", httpmw.PeekFirst(), costAfter),
		with("RefundDenied", httpmw.RefundDenied()),
		with("X-RateLimit headers", httpmw.Responses{X: httpmw.XRateLimit()}),
		httpSetup{shape: login, options: []httpmw.Option{httpmw.OnlyStatus(http.StatusUnauthorized)}},
		httpSetup{shape: slackUnderPenalty(), sharedPenalty: true},
	)
}

func slackUnderPenalty() shape {
	return shape{"slack under a SharedPenalty", []limit{hourly(0, byAddress).withSlack()}}
}

func (s httpSetup) newLimits(n *cluster.Node) *httpmw.Limits {
	limits := httpmw.New(n, httpmw.ClientIP(), s.options...)
	if s.sharedPenalty {
		limits = limits.SharedPenalty("ban", "10/hour")
	}
	for i, rule := range s.rules() {
		if key := s.limits[i].key; key == byAddress {
			limits = limits.With(rule)
		} else {
			limits = limits.With(rule, httpmw.Header(key.header()))
		}
	}
	return limits
}

// httpRowsOf returns a row for each setup.
func httpRowsOf(frontend, rivalName string, shoal func(*httpmw.Limits) serve, rival func(shape) serve) (rows []row) {
	for _, s := range httpSetups() {
		rows = append(rows, row{
			name: frontend + ": " + s.name, rivalName: rivalName,
			shoal: func(_ *testing.T, n *cluster.Node) serve { return shoal(s.newLimits(n)) },
			rival: func(*testing.T, *cluster.Node) serve { return rival(s.shape) },
		})
	}
	return rows
}

func httpRows() []row {
	rows := httpRowsOf("httpmw", "httprate",
		func(limits *httpmw.Limits) serve { return serveHTTP(limits.Wrap(respond()), http.StatusOK) },
		func(s shape) serve { return serveHTTP(withHTTPRate(s, respond()), http.StatusOK) })
	return append(rows,
		row{"httpmw: one rule, inside a logger", openInsideLogger, openHTTPRateInsideLogger, "httprate"},
		row{"httpmw: denied", openDenied, openDeniedByHTTPRate, "httprate"},
		row{"httpmw: the production stack", openStack("/search"), openStackOfHTTPRate("/search"), "httprate"},
		row{"httpmw: the production stack, costly route", openStack("/export"), openStackOfHTTPRate("/export"), "httprate"})
}

func respond() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusOK) })
}

// http1Methods are the optional methods of the ResponseWriter of http.Server, for HTTP/1.
type http1Methods interface {
	http.Flusher
	http.Hijacker
	io.ReaderFrom
	io.StringWriter
	FlushError() error
	CloseNotify() <-chan bool
	SetReadDeadline(time.Time) error
	SetWriteDeadline(time.Time) error
	EnableFullDuplex() error
}

// sink is a ResponseWriter that keeps only the status.
type sink struct {
	http1Methods // nil: no row calls them, but a middleware that wraps the writer must offer them

	header http.Header
	status int
}

func (s *sink) Header() http.Header         { return s.header }
func (s *sink) Write(b []byte) (int, error) { return len(b), nil }
func (s *sink) WriteHeader(status int)      { s.status = status }

// statusOf returns the status with which h answers r.
func (s *sink) statusOf(h http.Handler, r *http.Request) int {
	clear(s.header)
	s.status = http.StatusOK
	h.ServeHTTP(s, r)
	return s.status
}

// newRequest returns a request that comes straight from a client.
func newRequest(c clientKeys, method, target string) *http.Request {
	r := must(http.NewRequest(method, "http://localhost"+target, http.NoBody))
	r.RemoteAddr, r.RequestURI = c.address().String(), target
	r.Header.Set(byUser.header(), c[byUser])
	r.Header.Set(byTeam.header(), c[byTeam])
	return r
}

// proxiedRequests returns the requests of all clients, as a load balancer passes them on.
func proxiedRequests(target string) []*http.Request {
	return forEachClient(func(c clientKeys) *http.Request {
		r := newRequest(c, http.MethodGet, target)
		r.RemoteAddr = "10.0.0.1:4711"
		r.Header.Set("X-Forwarded-For", c[byAddress])
		return r
	})
}

func serveHTTP(h http.Handler, want int) serve {
	return serveRequests(h, want, forEachClient(func(c clientKeys) *http.Request { return newRequest(c, http.MethodGet, "/search") }))
}

func serveRequests(h http.Handler, want int, requests []*http.Request) serve {
	w := &sink{header: http.Header{}}
	return func(client int) bool { return w.statusOf(h, requests[client]) == want }
}

func peerAddress(r *http.Request) (string, error) {
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	return httprate.CanonicalizeIP(host), err
}

func forwardedAddress(r *http.Request) (string, error) {
	hops := r.Header.Get("X-Forwarded-For")
	return httprate.CanonicalizeIP(strings.TrimSpace(hops[strings.LastIndexByte(hops, ',')+1:])), nil
}

func withHTTPRate(s shape, h http.Handler) http.Handler {
	for _, l := range slices.Backward(s.limits) {
		key := peerAddress
		if l.key != byAddress {
			key = func(r *http.Request) (string, error) { return r.Header.Get(l.key.header()), nil }
		}
		h = httprate.LimitBy(plenty, time.Hour, key)(h)
	}
	return h
}

// serveInsideLogger gives h a writer without optional methods, as a simple access log does.
func serveInsideLogger(h http.Handler) serve {
	logged := new(struct{ http.ResponseWriter })
	return serveHTTP(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		logged.ResponseWriter = w
		h.ServeHTTP(logged, r)
	}), http.StatusOK)
}

func openInsideLogger(_ *testing.T, n *cluster.Node) serve {
	return serveInsideLogger(httpSetup{shape: oneRule()}.newLimits(n).Wrap(respond()))
}

func openHTTPRateInsideLogger(*testing.T, *cluster.Node) serve {
	return serveInsideLogger(withHTTPRate(oneRule(), respond()))
}

func openDenied(_ *testing.T, n *cluster.Node) serve {
	return serveHTTP(httpmw.New(n, httpmw.ClientIP()).Rule("denied", "0/hour").Wrap(respond()), http.StatusTooManyRequests)
}

func openDeniedByHTTPRate(*testing.T, *cluster.Node) serve {
	return serveHTTP(httprate.LimitBy(0, time.Hour, peerAddress)(respond()), http.StatusTooManyRequests)
}

type customerKey struct{}

// serveStack serves the production stack of docs/http.md: a limit by address, the authentication, a
// plan with a quota, and a stricter limit on one route.
func serveStack(path string, perAddress, plan, export func(http.Handler) http.Handler) serve {
	mux := http.NewServeMux()
	mux.Handle("GET /search", respond())
	mux.Handle("GET /export", export(respond()))
	customers := plan(mux)
	authenticate := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		customers.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), customerKey{}, r.Header.Get(byUser.header()))))
	})
	return serveRequests(perAddress(authenticate), http.StatusOK, proxiedRequests(path))
}

func openStack(path string) opener {
	return func(_ *testing.T, n *cluster.Node) serve {
		limits := httpmw.New(n, httpmw.ContextValue(customerKey{}))
		return serveStack(path,
			limits.Rule("address", "1000000/minute; slack 100", httpmw.TrustHops(1)).Wrap,
			limits.Rule("plan", "1000000/second; quota = 1000000/month calendar", httpmw.RefundDenied()).Wrap,
			limits.Rule("export", "1000000/hour").Wrap)
	}
}

func openStackOfHTTPRate(path string) opener {
	return func(*testing.T, *cluster.Node) serve {
		customer := func(r *http.Request) (string, error) { return r.Context().Value(customerKey{}).(string), nil }
		rate, quota := httprate.LimitBy(plenty, time.Second, customer), httprate.LimitBy(plenty, 30*24*time.Hour, customer)
		return serveStack(path,
			httprate.LimitBy(plenty, time.Minute, forwardedAddress),
			func(h http.Handler) http.Handler { return rate(quota(h)) },
			httprate.LimitBy(plenty, time.Hour, customer))
	}
}
