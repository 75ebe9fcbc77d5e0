package tutorials

import (
	"net/http"
	"strings"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

// Tutorial is the service of the tutorial on Flask-Limiter with memcached: a group of routes with
// a default limit, a route with another limit, and a route without a limit.
//
//	GET        /tutorial/test            no limit
//	GET, POST  /tutorial/resource/test   1 per 10 second for each client, both methods together
//	GET        /tutorial/resource/other  1 per second for each client, the default of the group
//	GET        /tutorial/resource/third  the same limit, counted separately
//
// A denied request gets the same page as from Flask.
//
// Difference: clients can ask for plain text or a problem document (RFC 9457) by the header
// Accept, and responses have the RateLimit headers.
func Tutorial(l bucket.Limiter, client httpmw.Key) http.Handler {
	limits := httpmw.New(l, client, httpmw.Responses{ByAccept: true, Message: flaskMessage})
	group := limits.Rule("tutorial group", "1/second fixed", httpmw.PerRoute())
	own := limits.Rule("tutorial resource", "1 per 10 second fixed")
	mux := http.NewServeMux()
	mux.Handle("POST /tutorial/resource/test", own.Wrap(message("This was a POST")))
	mux.Handle("GET /tutorial/resource/test", own.Wrap(message("This was a GET")))
	mux.Handle("GET /tutorial/resource/other", group.Wrap(message("This is another")))
	mux.Handle("GET /tutorial/test", text("Hello, World!"))
	mux.Handle("GET /tutorial/resource/third", group.Wrap(message("This is a third")))
	return preferHTML(mux)
}

func message(s string) http.Handler {
	return content("application/json", `{"message":"`+s+`"}`+"\n")
}

// flaskMessage returns the limit in the syntax of Flask-Limiter, without the algorithm.
func flaskMessage(_ *http.Request, why httpmw.Refusal) string {
	if why.Err != nil {
		return http.StatusText(why.Status)
	}
	return strings.TrimSuffix(why.Decision.Limit.String(), " fixed")
}

// preferHTML sets Accept to text/html for clients that accept any type, such as curl, because Flask
// sends them HTML.
func preferHTML(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if accept := r.Header.Get("Accept"); accept == "" || accept == "*/*" {
			r = r.Clone(r.Context())
			r.Header.Set("Accept", "text/html")
		}
		next.ServeHTTP(w, r)
	})
}
