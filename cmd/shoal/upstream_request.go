package main

import (
	"net/http/httputil"
	"net/url"
	"strings"
	"unicode"
)

// rewrite addresses a request to the application, and undoes the changes of httputil that would
// make it differ from the client's.
func (u *upstream) rewrite(r *httputil.ProxyRequest) {
	target := r.Out.URL
	target.Scheme, target.Host = "http", u.address
	target.RawPath, target.RawQuery = escapeInvalid(r.In.URL.RawPath), r.In.URL.RawQuery
	r.Out.Trailer = nil // httputil would announce the trailers, but not send them

	// httputil has removed every header that the client names in Connection. A client could thus
	// have a header counted, and then hide it from the application.
	for name, values := range r.In.Header {
		switch {
		case isHopByHop(name):
		case !u.hasFrontProxy && isSetByProxies(name):
			delete(r.Out.Header, name) // the application may trust it, since it comes from loopback
		default:
			r.Out.Header[name] = values
		}
	}
	if !u.hasFrontProxy {
		r.SetXForwarded()
	}
	// After an upgrade to another protocol, such as h2c, further requests would pass uncounted. So
	// would the body of an upgrade, which some servers read as further requests.
	isWebSocket := strings.EqualFold(r.Out.Header.Get("Upgrade"), "websocket") && r.Out.Body == nil
	if !isWebSocket {
		r.Out.Header.Del("Upgrade")
		r.Out.Header.Del("Connection")
	}
}

// escapeInvalid percent-encodes the characters that a path may not have, and keeps its escapes. For
// a path such as /a%2Fb|c, net/url would encode the whole path anew, and turn %2F into a slash.
func escapeInvalid(rawPath string) string {
	parts := strings.Split(rawPath, "%")
	for i, part := range parts {
		parts[i] = (&url.URL{Path: part, RawPath: part}).EscapedPath()
	}
	return strings.Join(parts, "%")
}

// isHopByHop reports whether a header, in canonical form, applies to only one connection (RFC 9110,
// sections 7.6.1 and 11.7).
func isHopByHop(name string) bool {
	switch name {
	case "Connection", "Keep-Alive", "Proxy-Authorization", "Proxy-Connection", "Te", "Trailer", "Transfer-Encoding", "Upgrade":
		return true
	}
	return false
}

// isSetByProxies reports whether a header tells the application about the client's connection, or
// about the path.
func isSetByProxies(header string) bool {
	name := cgiName(header)
	return name == "FORWARDED" || name == "X_REAL_IP" || strings.HasPrefix(name, "X_FORWARDED_") || changesPath(header)
}

// changesPath reports whether a header can change the request's route. gunicorn takes these from
// any client on loopback, such as the sidecar.
func changesPath(header string) bool {
	name := cgiName(header)
	return name == "SCRIPT_NAME" || name == "PATH_INFO"
}

// cgiName returns a header's name as WSGI, CGI and PHP may see it: in upper case, with _ for all
// punctuation. To them, X.Forwarded.For is X-Forwarded-For.
func cgiName(header string) string {
	return strings.Map(func(c rune) rune {
		if unicode.IsLetter(c) || unicode.IsDigit(c) {
			return unicode.ToUpper(c)
		}
		return '_'
	}, header)
}
