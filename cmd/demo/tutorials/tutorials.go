// Package tutorials implements the example services of four tutorials on rate limiting, as HTTP
// handlers. Any number of replicas can serve them together.
//
//	Tutorial    Flask-Limiter with memcached, behind several workers
//	Tour        the features of Flask-Limiter
//	Snippet     Armin Ronacher's snippet for Flask and Redis
//	Continents  an API with http.server, limited by a counter in Redis
//
//	handler := tutorials.New(node, httpmw.ClientIP(), atlas.Embedded, log)
//
// The limits, texts and headers are those of the tutorials. A comment that begins with
// "Difference:" explains each intended difference.
package tutorials

import (
	"io"
	"log/slog"
	"net/http"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

// New returns all services, below the paths /tutorial, /tour, /snippet and /continents. client
// identifies the client of a request, list returns the continents, and log receives the errors of
// list.
func New(l bucket.Limiter, client httpmw.Key, list List, log *slog.Logger) http.Handler {
	continents := Continents(l, list, log)
	mux := http.NewServeMux()
	mux.Handle("/tutorial/", Tutorial(l, client))
	mux.Handle("/tour/", Tour(l, client))
	mux.Handle("/snippet/", Snippet(l, client))
	mux.Handle("/continents", continents)
	mux.Handle("/continents/", continents)
	return mux
}

// text returns a handler that writes plain text.
func text(s string) http.Handler { return content("text/plain; charset=utf-8", s) }

func content(contentType, s string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", contentType)
		_, _ = io.WriteString(w, s)
	})
}

// refuseWith returns a function that answers a denied request with the text denial. A request that was
// refused because of an error, such as a missing key, gets the error's text instead.
func refuseWith(denial string) func(http.ResponseWriter, *http.Request, httpmw.Refusal) {
	return func(w http.ResponseWriter, r *http.Request, why httpmw.Refusal) {
		answer := denial
		if why.Err != nil {
			answer = "The request can't be counted: " + why.Err.Error()
		}
		text(answer).ServeHTTP(w, r)
	}
}
