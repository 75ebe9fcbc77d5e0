package httpmw

import (
	"io"
	"net/http"
	"reflect"

	"github.com/shoal-dev/shoal/internal/middleware"
)

// identity describes the request and the response that a Wrap has received. It distinguishes one request that
// passes two Wraps from a subrequest that the handler of a batch has sent.
type identity struct {
	wrap           *limitedHandler
	header         http.Header // shared by all shallow copies of the request
	responseHeader http.Header // shared by nearly all wrappers of the ResponseWriter

	method, path, query string
	body                io.ReadCloser
}

func identityOf(wrap *limitedHandler, w http.ResponseWriter, r *http.Request) identity {
	id := identity{wrap: wrap, header: r.Header, responseHeader: w.Header(), method: r.Method, body: r.Body}
	if r.URL != nil {
		id.path, id.query = r.URL.Path, r.URL.RawQuery
	}
	return id
}

// IsSame implements middleware.Identity.
//
// A request with another header map is never the same. But that test isn't enough: a middleware passes on a
// shallow copy of the request, and a subrequest may be a shallow copy of its batch too. The difference is
// that a middleware changes either the request, as http.StripPrefix and an internal redirect do, or the
// response writer, as http.TimeoutHandler does. A subrequest has both its own target or body, and its own
// response writer.
func (id *identity) IsSame(other middleware.Identity) bool {
	outer := other.(*identity)
	switch {
	case !isSameMap(id.header, outer.header):
		return false
	case isSameMap(id.responseHeader, outer.responseHeader):
		return true
	case id.wrap == outer.wrap: // a handler has sent a request to its own Wrap, with another response writer
		return false
	}
	hasSameTarget := id.method == outer.method && id.path == outer.path && id.query == outer.query
	return hasSameTarget && middleware.AreEqual(id.body, outer.body)
}

func isSameMap(a, b http.Header) bool {
	return reflect.ValueOf(a).Pointer() == reflect.ValueOf(b).Pointer()
}
