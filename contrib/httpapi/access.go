package httpapi

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// checkAccess validates the options that control who may call the handler.
func checkAccess(o Options) (errs []error) {
	switch err := o.Token.Check(); {
	case o.NoToken && !o.Token.IsZero():
		errs = append(errs, errors.New("both Token and NoToken are set; choose one"))
	case !o.NoToken && err != nil:
		errs = append(errs, fmt.Errorf("Options.Token %w, or set NoToken", err))
	}
	if !o.NoToken && len(o.Hosts) > 0 {
		errs = append(errs, errors.New("Options.Hosts has no effect without NoToken; remove it"))
	}
	for _, host := range o.Hosts {
		if host == "" || strings.ContainsAny(host, ":/* ") {
			errs = append(errs, fmt.Errorf("invalid name %q in Hosts; use a name such as shoal.internal, without a port", host))
		}
	}
	return errs
}

// withAuthorization returns a handler that checks the caller, calls f, and writes f's error.
func (a *api) withAuthorization(f func(http.ResponseWriter, *http.Request) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		err := a.authorize(w, r)
		if err == nil {
			err = f(w, r)
		}
		if err != nil {
			writeError(w, err)
		}
	})
}

// requirePath returns a handler that refuses a forward-authentication request if the request target isn't
// a path. A proxy builds that request from its client's request, by replacing the path with one such as
// /auth/api. If the client's target has no path to replace, the proxy may end up calling another route of
// this handler, and would let the client pass after any 2xx from that route.
func requirePath(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isProxiedWithoutPath(r) {
			writeError(w, badRequest("path", "the target of a request through a proxy must be a path that begins with /"))
			return
		}
		next.ServeHTTP(w, r)
	})
}

// isProxiedWithoutPath reports whether r comes from a proxy, which sets X-Forwarded-Uri to its client's
// target, and either that target or r's own is not a path. A caller that is no proxy may send a whole URL
// as its target, as httptest.NewRequest does.
func isProxiedWithoutPath(r *http.Request) bool {
	clientTargets := r.Header.Values("X-Forwarded-Uri")
	if len(clientTargets) == 0 {
		return false
	}
	return r.URL.IsAbs() || slices.ContainsFunc(clientTargets, func(target string) bool { return !strings.HasPrefix(target, "/") })
}

// authorize returns an error if the sender of a request may not call the API.
func (a *api) authorize(w http.ResponseWriter, r *http.Request) error {
	if a.options.NoToken {
		err := a.refuseWebPages(r)
		if err != nil {
			a.rejectionLog.WarnContext(r.Context(), "the HTTP API rejected a request that a web page could have sent", "address", r.RemoteAddr, "error", err)
		}
		return err
	}
	token := tokenOf(r)
	if a.options.Token.Matches(token) {
		return nil
	}
	if token != "" {
		a.rejectionLog.WarnContext(r.Context(), "the HTTP API rejected a token", "address", r.RemoteAddr)
	}
	w.Header().Set("WWW-Authenticate", `Bearer realm="Shoal"`)
	return &problem{http.StatusUnauthorized, TokenHeader, "the token is missing or wrong"}
}

func tokenOf(r *http.Request) string {
	token := r.Header.Get(TokenHeader)
	scheme, bearer, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if token == "" && strings.EqualFold(scheme, "Bearer") {
		return bearer
	}
	return token
}

// refuseWebPages returns an error for each request that a third-party web page could make a browser
// send.
//
// The Host check stops a page whose own domain resolves to this host (DNS rebinding). Other pages
// are recognized by Origin or Sec-Fetch-Site. Proxies forward those two headers to /auth, so /auth
// requires X-Forwarded-For instead, which a page can't set without CORS approval.
func (a *api) refuseWebPages(r *http.Request) error {
	if host := (&url.URL{Host: r.Host}).Hostname(); !a.isAllowedHost(host) {
		return &problem{http.StatusForbidden, "Host", fmt.Sprintf("without a token, use an IP address or localhost, or allow the name %.253q", host)}
	}
	if strings.HasPrefix(r.URL.Path, "/auth/") {
		if r.Header.Get("X-Forwarded-For") == "" {
			return &problem{http.StatusForbidden, "X-Forwarded-For", "missing; without a token, the proxy must set it"}
		}
		return nil
	}
	for _, name := range []string{"Origin", "Sec-Fetch-Site"} {
		if r.Header.Get(name) != "" {
			return &problem{http.StatusForbidden, name, "browsers may not call this API without a token"}
		}
	}
	return nil
}

// isAllowedHost reports whether host is safe from DNS rebinding.
func (a *api) isAllowedHost(host string) bool {
	if _, err := netip.ParseAddr(host); err == nil {
		return true
	}
	is := func(name string) bool { return strings.EqualFold(name, host) }
	return is("localhost") || slices.ContainsFunc(a.options.Hosts, is)
}
