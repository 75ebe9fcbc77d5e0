package tutorials

import (
	"net/http"
	"strconv"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

// Tour is the service of the tour through Flask-Limiter. Its default algorithm is the fixed
// window.
//
//	GET  /tour/several      100/day;10/hour;1/minute in one rule
//	GET  /tour/three        the same limits in three rules
//	GET  /tour/key          2/minute for each X-API-Key
//	GET  /tour/             10/minute
//	GET  /tour/plain        the defaults, 200/day and 50/hour
//	GET  /tour/other        the defaults, counted separately
//	GET  /tour/ping/        1/second together with the defaults
//	GET  /tour/exempt       no limit
//	GET  /tour/answer       1/minute, with another text for denied requests
//	GET  /tour/notation/0   10 per second
//	GET  /tour/notation/1   60/hour
//	GET  /tour/notation/2   5/second;60 per minute;2500 per hour
//	GET  /tour/notation/3   50/day, 250/7days
//
// Difference: a denied request gets a problem document, and the RateLimit headers. See Tutorial for
// how to send Flask's error page instead.
func Tour(l bucket.Limiter, client httpmw.Key) http.Handler {
	limits := httpmw.New(l, client)
	mux := http.NewServeMux()
	mux.Handle("GET /tour/several", limits.Rule("tour several", "100/day fixed; 10/hour fixed; 1/minute fixed").Wrap(text("fine")))
	mux.Handle("GET /tour/three", limits.Rule("tour day", "100/day fixed").Rule("tour hour", "10/hour fixed").Rule("tour minute", "1/minute fixed").Wrap(text("fine")))
	// Difference: in the tour, requests without a key have no limit. Here they get the status 400.
	byAPIKey := httpmw.Hashed(httpmw.Header("X-API-Key"))
	mux.Handle("GET /tour/key", limits.Rule("tour key", "2/minute fixed", byAPIKey).Wrap(text("yours")))
	defaults := limits.Rule("tour default", "200/day fixed; 50/hour fixed", httpmw.PerRoute())
	mux.Handle("GET /tour/{$}", limits.Rule("tour index", "10/minute fixed").Wrap(text("Welcome to my Flask API")))
	mux.Handle("GET /tour/plain", defaults.Wrap(text("plain")))
	mux.Handle("GET /tour/other", defaults.Wrap(text("other")))
	mux.Handle("GET /tour/ping/", defaults.Rule("tour ping", "1/second fixed").Wrap(text("pong")))
	mux.Handle("GET /tour/exempt", text("pong"))
	// Difference: the status is 429, and the tour's error handler sends 200 by mistake.
	exceeded := httpmw.Responses{Refused: refuseWith("You have exceeded your rate-limit")}
	mux.Handle("GET /tour/answer", limits.Rule("tour answer", "1/minute fixed", exceeded).Wrap(text("fine")))
	// Difference: these limits are token buckets.
	for i, limit := range []string{"10 per second", "60/hour", "5/second;60 per minute;2500 per hour", "50/day, 250/7days"} {
		mux.Handle("GET /tour/notation/"+strconv.Itoa(i), limits.Rule("tour notation "+strconv.Itoa(i), limit).Wrap(text("fine")))
	}
	return mux
}
