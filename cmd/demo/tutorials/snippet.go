package tutorials

import (
	"fmt"
	"net/http"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

// Snippet is a service with the decorators of Armin Ronacher's snippet for Flask and Redis. Each
// limit allows 4 requests per clock minute. The headers X-RateLimit-* show the limit.
//
//	GET  /snippet/rate-limited  for each route and client, with the headers
//	GET  /snippet/silent        the same without the headers
//	GET  /snippet/shadow        the same, counted but never denied
//	GET  /snippet/user          for each client and X-User
//
// Difference: the snippet allows 3 requests instead of 4, and denies with the status 400. Here
// the status is 429, with the header Retry-After.
func Snippet(l bucket.Limiter, client httpmw.Key) http.Handler {
	const limit = "4/minute fixed aligned"
	denied := refuseWith("You hit the rate limit")
	silent := httpmw.Responses{Draft: httpmw.NoDraft, Refused: denied}
	limits := httpmw.New(l, client, httpmw.Responses{Draft: httpmw.NoDraft, X: httpmw.XRateLimit(), Refused: denied})
	mux := http.NewServeMux()
	mux.Handle("GET /snippet/rate-limited", limits.Rule("snippet view", limit).Wrap(http.HandlerFunc(writeRemaining)))
	mux.Handle("GET /snippet/silent", limits.Rule("snippet silent", limit, silent).Wrap(text("fine")))
	mux.Handle("GET /snippet/shadow", limits.Rule("snippet shadow", limit+"; mode shadow").Wrap(text("fine")))
	mux.Handle("GET /snippet/user", limits.Rule("snippet user", limit, httpmw.All(client, httpmw.Header("X-User"))).Wrap(text("fine")))
	return mux
}

// writeRemaining shows how a handler reads its decision, like get_view_rate_limit in the snippet.
func writeRemaining(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	d := httpmw.FromContext(r.Context()).Decision
	fmt.Fprintf(w, "%d of %d left", d.Remaining, d.Limit.Count)
}
