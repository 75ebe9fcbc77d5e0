package httpapi

import (
	"net/http"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/middleware"
	"github.com/shoal-dev/shoal/internal/middleware/ratelimitfields"
)

// limitHeaders holds the rate limit headers of a reply. They are the same as those of package httpmw.
type limitHeaders struct {
	lists      ratelimitfields.Lists
	retryAfter time.Duration // 0 for no header
}

// headersOf returns the headers for a request with its denial, if any.
func headersOf(req *middleware.RemoteRequest, denial *middleware.Denial) (h limitHeaders) {
	for c, rule := range req.ShownCharges(denial) {
		d := *c.LatestDecision()
		d.ResetAfter = ratelimitfields.TimeLeft(d.ResetAfter, c.Age()) // a request to /auth may have queued
		h.lists.Add(rule, &d, 0)
		h.adviseRetry(&d)
	}
	if denial != nil && denial.ExceedsCapacity {
		h.retryAfter = 0 // another limit may have set it, but waiting would not help
	}
	return h
}

// adviseRetry raises Retry-After to the wait that ends the denial d, if there is such a wait.
func (h *limitHeaders) adviseRetry(d *bucket.Decision) {
	if !d.Allowed && d.RetryAfter != bucket.Never {
		h.retryAfter = max(h.retryAfter, d.RetryAfter)
	}
}

// withRetryAdvice gives a RetryAfter to a denial that has none, as for a slot or after a wait in vain.
func withRetryAdvice(d bucket.Decision) bucket.Decision {
	if !d.Allowed && d.RetryAfter == 0 {
		d.RetryAfter = unknownRetryDelay
	}
	return d
}

// all yields the name and the value of each header that applies.
func (h *limitHeaders) all(yield func(name, value string) bool) {
	if len(h.lists.Policies) > 0 && !yield("ratelimit-policy", h.lists.Policies.String()) {
		return
	}
	if len(h.lists.Limits) > 0 && !yield("ratelimit", h.lists.Limits.String()) {
		return
	}
	if h.retryAfter > 0 {
		yield("retry-after", ratelimitfields.FormatCount(ratelimitfields.RoundUp(h.retryAfter, time.Second)))
	}
}

// addTo adds the headers to a response, beside those of any limit around the handler.
func (h limitHeaders) addTo(header http.Header) {
	for name, value := range h.all {
		header.Add(name, value)
	}
}
