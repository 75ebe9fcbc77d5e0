package httpapi

import (
	"net/http"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/middleware"
	"github.com/shoal-dev/shoal/internal/middleware/ratelimitfields"
)

// limitHeaders holds the rate limit headers of a reply. They are the same as those of package httpmw.
type limitHeaders struct {
	lists      ratelimitfields.Lists
	retryAfter time.Duration // 0 for no header
	x          http.Header   // the fields of Options.X, or nil
}

// headersOf returns the headers for a request with its denial, if any.
func (a *api) headersOf(req *middleware.RemoteRequest, denial *middleware.Denial) (h limitHeaders) {
	for c, rule := range req.ShownChecks(denial) {
		d := *c.LatestDecision()
		d.ResetAfter = ratelimitfields.TimeLeft(d.ResetAfter, c.Age()) // a request to /auth may have queued
		h.add(rule, &d, a.options.X)
		h.adviseRetry(&d)
	}
	if denial != nil && denial.ExceedsCapacity {
		h.retryAfter = 0 // another limit may have set it, but waiting would not help
	}
	return h
}

// add adds the decision d under the rule in force.
func (h *limitHeaders) add(rule *bucket.Rule, d *bucket.Decision, x httpmw.XFields) {
	h.lists.Add(rule, d, 0)
	if x == (httpmw.XFields{}) {
		return
	}
	if h.x == nil {
		h.x = http.Header{}
	}
	httpmw.Responses{Draft: httpmw.NoDraft, X: x}.SetHeaders(h.x, rule, *d)
	h.x.Del("Retry-After") // see adviseRetry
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
	for name, values := range h.x {
		if !yield(strings.ToLower(name), values[0]) {
			return
		}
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
