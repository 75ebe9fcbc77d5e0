package main

import (
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

// apiRoutes returns the API, with its authentication and its limits. validKeys are the API keys that exist at
// the start.
func (s *service) apiRoutes(validKeys []keyHash) http.Handler {
	byID := func(r *http.Request) (string, error) { return sender(r).id, nil }
	rateOf := func(r *http.Request) *bucket.Rule { return sender(r).rate }
	quotaOf := func(r *http.Request) *bucket.Rule { return sender(r).quota }
	rated := httpmw.New(s.limiter, httpmw.KeyFunc(byID)).RuleBy(rateOf)
	paid := func(cost int64, handler http.HandlerFunc) http.Handler {
		return rated.RuleBy(quotaOf, httpmw.Cost(cost), httpmw.CostAfter(freeErrors)).Wrap(handler)
	}

	api := http.NewServeMux()
	api.Handle("GET /search", paid(1, search))
	api.Handle("GET /report", paid(25, report))
	api.Handle("GET /fail", paid(1, fail))
	api.Handle("GET /usage", rated.Wrap(http.HandlerFunc(s.showUsage))) // works even if the quota is used up
	return s.authenticate(api, newKeyCache(s.store, validKeys))
}

// freeErrors makes server errors free: it returns what a response costs the quota. The middleware doesn't
// call it after a 504, a client's disconnect or a panic. In those cases the work may have been done, so the
// route's cost stays charged.
func freeErrors(status int, _ http.Header) int64 {
	if status >= 500 {
		return 0
	}
	return -1 // a negative number keeps the route's cost
}

// search, report and fail stand for your API.
func search(w http.ResponseWriter, r *http.Request) {
	fmt.Fprintf(w, "Nothing matches %q.\n", r.FormValue("q"))
}

func report(w http.ResponseWriter, _ *http.Request) {
	fmt.Fprintln(w, "This report was a lot of work.")
}

func fail(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "This error is ours, so it is free.", http.StatusInternalServerError)
}

func (s *service) showUsage(w http.ResponseWriter, r *http.Request) {
	quota, err := s.limiter.Quota(r.Context(), sender(r).quota, sender(r).id)
	if err != nil {
		unavailable(w, err)
		return
	}
	fmt.Fprintf(w, "%d of %d used. The quota resets on %s.\n", quota.Used, quota.Limit.Count, quota.End.Format(time.RFC1123))
}

func unavailable(w http.ResponseWriter, err error) {
	slog.Error("answering with 503", "error", err)
	http.Error(w, "Try again later.", http.StatusServiceUnavailable)
}
