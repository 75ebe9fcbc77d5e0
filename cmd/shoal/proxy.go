package main

import (
	"log/slog"
	"net/http"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/rules"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/bounded"
	"github.com/shoal-dev/shoal/internal/middleware"
)

// clientIdleTimeout applies when clients connect directly. Browsers keep idle connections for
// minutes, so a few visitors a second would otherwise use up the connection limit.
const clientIdleTimeout = 10 * time.Second

// proxyServers returns a server for each -proxy flag. They pass allowed requests to the application.
func proxyServers(node *cluster.Node, file *rules.File, o options, log *slog.Logger) (servers []server) {
	// Each connection of a client needs a second file descriptor, for the application.
	maxConnections := bounded.MaxConnections(16384, 8)
	connections := newConnLimit(maxConnections, log)
	app := newUpstream(o.upstream, o.hops > 0, maxConnections, log)
	for _, port := range o.proxies {
		p := &proxy{port: port, exceptPaths: o.exceptPaths, file: file, upstream: app}
		p.limited = p.newLimits(node, o.hops, log).Wrap(http.HandlerFunc(p.forward))
		s := bounded.HTTPServer(whenReady(node, p), log)
		s.ReadHeaderTimeout, s.ReadTimeout = s.ReadTimeout, 0 // an upload may take any time
		s.DisableGeneralOptionsHandler = true                 // the application answers "OPTIONS *"
		if !app.hasFrontProxy {
			s.IdleTimeout = clientIdleTimeout
		}
		servers = append(servers, server{"proxy", port.address, maxConnections, connections.serve(s), stopHTTP(s)})
	}
	return servers
}

// proxy is the handler of one -proxy port.
type proxy struct {
	port        proxyPort
	exceptPaths []string
	file        *rules.File // requires the port's rules
	upstream    *upstream
	limited     http.Handler // charges a request, and calls forward if it is allowed
}

func (p *proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if p.isExcepted(r) {
		p.upstream.forward(w, r, false)
		return
	}
	p.limited.ServeHTTP(w, r)
}

// isExcepted reports whether r is a plain read of an -except path, such as a health check. HAProxy
// checks with OPTIONS by default. Any other spelling is counted, and so is a request with a query,
// because it might reach another route.
func (p *proxy) isExcepted(r *http.Request) bool {
	if !slices.Contains(p.exceptPaths, r.RequestURI) {
		return false
	}
	for header := range r.Header {
		if header == "Upgrade" || changesPath(header) {
			return false
		}
	}
	isRead := r.Method == http.MethodGet || r.Method == http.MethodHead || r.Method == http.MethodOptions
	return isRead && r.ContentLength == 0
}

// forward passes an allowed request to the application.
func (p *proxy) forward(w http.ResponseWriter, r *http.Request) {
	holdsSlot := slices.ContainsFunc(p.port.rules, func(rule proxyRule) bool {
		_, isConcurrent := p.inForce(rule).Concurrent()
		return isConcurrent
	})
	p.upstream.forward(w, r, holdsSlot)
}

// inForce returns the file's current version of a rule.
func (p *proxy) inForce(r proxyRule) *bucket.Rule {
	rule, _ := p.file.Rule(r.name)
	return rule
}

// newLimits returns the middleware for the port's rules. It derives the same keys as /auth, but
// from the request's own host and method.
func (p *proxy) newLimits(node *cluster.Node, hops int, log *slog.Logger) *httpmw.Limits {
	var address httpmw.Key
	if hops == 0 {
		address = showOnAdminPage(node, httpmw.ClientIP())
	} else {
		address = requireForwardedFor(showOnAdminPage(node, httpmw.TrustHops(hops)))
	}
	limits := httpmw.New(node, address, httpmw.Log(log))
	for _, rule := range p.port.rules {
		key := address
		if rule.header != "" {
			key = withPreflightKey(showOnAdminPage(node, httpmw.Header(rule.header)), address)
		}
		limits = limits.RuleBy(func(*http.Request) *bucket.Rule { return p.inForce(rule) }, key)
	}
	return limits
}

// showOnAdminPage gives key a field on the admin page, and returns key. The page discovers key
// functions through limits, and can't look inside the functions that wrap them.
func showOnAdminPage(node *cluster.Node, key httpmw.Key) httpmw.Key {
	httpmw.New(node, key).RuleBy(func(*http.Request) *bucket.Rule { return nil })
	return key
}

// requireForwardedFor makes key fail if the front proxy doesn't set X-Forwarded-For. Otherwise that
// mistake wouldn't show: honest clients would share a bucket, and a forger would have no limit.
func requireForwardedFor(key httpmw.Key) httpmw.Key {
	missing := middleware.NoKeyError("header X-Forwarded-For missing; set it in the proxy in front of Shoal, or use -hops 0 if clients connect directly")
	return httpmw.KeyFunc(func(r *http.Request) (string, error) {
		if r.Header.Get("X-Forwarded-For") == "" {
			return "", missing
		}
		return key.Key(r)
	})
}

// withPreflightKey counts by header, but falls back to address for a CORS preflight, in which
// browsers omit the header.
func withPreflightKey(header, address httpmw.Key) httpmw.Key {
	return httpmw.KeyFunc(func(r *http.Request) (string, error) {
		key, err := header.Key(r)
		if err != nil && middleware.IsPreflight(r.Method, r.Header) {
			return address.Key(r)
		}
		return key, err
	})
}
