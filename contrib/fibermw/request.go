package fibermw

import (
	"bytes"
	"net/http"
	"net/url"
	"slices"

	"github.com/gofiber/fiber/v3"
	"github.com/valyala/fasthttp"
)

// noRoute is the pattern of all requests that match no route.
const noRoute = "(no route)"

// isDiscarded reports whether the server has refused a request while reading it, and has discarded the
// headers. Fiber then sets the error's status, and runs the handlers of Use with an empty request.
// Without X-Forwarded-For, a limit would charge such requests to the address of the proxy that sent
// them. One client could use up the proxy's limit, and the proxy's health checks would be denied.
func isDiscarded(c fiber.Ctx) bool {
	h := &c.Request().Header
	isEmpty := len(h.RawHeaders()) == 0 && len(h.Host()) == 0 // a request from an adaptor has a host, but no raw headers
	return isEmpty && c.Response().StatusCode() >= http.StatusBadRequest
}

// requestParts holds, in one allocation, everything that the http.Request for the limits points to. The
// limits may keep that request after the Middleware has returned and Fiber has reused its memory. So
// requestParts refers to Fiber's memory only through ctx, which the Middleware detaches.
type requestParts struct {
	header http.Header
	url    url.URL
	body   body
	ctx    limitsContext
	copier copier
	lines  [4]string // backs copier.lines for a request with few headers
}

// spareBytes is the room that a request's copier reserves for the client's address and for the header of
// a simple response, so that copying them needs no further allocation.
const spareBytes = 112

// newRequest returns Fiber's request as the limits see it.
func (e *exchange) newRequest() http.Request {
	c, in, parts, copies := e.fiber, &e.fasthttp.Request, e.request, &e.request.copier
	headerLines := bytes.Count(in.Header.RawHeaders(), []byte{'\n'})
	copies.text.Grow(len(in.Header.RawHeaders()) + 2*len(in.Header.RequestURI()) + spareBytes)
	copies.lines = slices.Grow(parts.lines[:0], headerLines)
	// httpmw recognizes a request that passes the same limit twice by the identity of its header map,
	// and charges such a request only once. So nested Middlewares use the same map for one request.
	if outer := exchangeIn(e.parent); outer != nil && outer.fasthttp == e.fasthttp {
		parts.header = outer.request.header
		clear(parts.header)
	} else {
		parts.header = make(http.Header, headerLines)
	}
	parts.loadHeader(&in.Header)
	pattern := noRoute
	if route := c.Endpoint(); route != nil { // under Use, c.Route is that of the middleware
		pattern = route.Path
	}
	parts.url.Path = canonicalPath(c.App(), copies.string(c.Path()), pattern)
	parts.url.RawQuery = copies.bytes(in.URI().QueryString())
	parts.body.ctx = &parts.ctx
	r := http.Request{
		Method:     copies.string(c.Method()),
		URL:        &parts.url,
		Proto:      "HTTP/1.1",
		ProtoMajor: 1,
		ProtoMinor: 1,
		Header:     parts.header,
		Host:       copies.string(c.Host()),
		RemoteAddr: copies.address(e.fasthttp.RemoteAddr()),
		RequestURI: copies.bytes(in.Header.RequestURI()),
		TLS:        e.fasthttp.TLSConnectionState(),
		Pattern:    pattern,
	}
	setBody(&r, &parts.body, c)
	setPathValues(&r, c)
	return *r.WithContext(&parts.ctx)
}

// loadHeader copies the headers that a handler sees, so that a limit counts the very cookie or
// credential that the service checks.
//
// X-Forwarded-For and Forwarded are the exception: they are read as they arrived. Their last line comes
// from the nearest proxy, and is the one to trust. But fasthttp reorders its parsed lines whenever it
// deletes a header. A client can provoke that, and so move a forged line to the end.
func (p *requestParts) loadHeader(in *fasthttp.RequestHeader) {
	hasArrived := len(in.RawHeaders()) > 0 // adaptor.FiberApp builds the request itself
	for name, line := range in.All() {
		if isNamed(name, fiber.HeaderHost) { // net/http has it in Request.Host, not in the header
			continue
		}
		if !hasArrived || !isProxyList(name) {
			p.copier.addLine(p.header, name, line)
		}
	}
	for name, line := range in.AllInOrder() {
		if isProxyList(name) {
			p.copier.addLine(p.header, name, line)
		}
	}
}

func isProxyList(name []byte) bool {
	return isNamed(name, fiber.HeaderXForwardedFor) || isNamed(name, fiber.HeaderForwarded)
}
