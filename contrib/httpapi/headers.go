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

// headersOf returns the headers for a request. denial is nil if the request was admitted.
func (a *api) headersOf(req *middleware.RemoteRequest, denial *middleware.Denial) (h limitHeaders) {
	for c, rule := range req.ShownChecks(denial) {
		d := *c.LatestDecision()
		// Subtract the time that a request to /auth has spent in a queue since the decision.
		d.ResetAfter = ratelimitfields.TimeLeft(d.ResetAfter, c.Age())
		h.add(rule, &d, a.options.X)
		h.adviseRetry(&d)
	}
	if denial != nil && denial.ExceedsCapacity {
		h.retryAfter = 0 // the request can never pass, even if another limit has named a time
	}
	return h
}

// add adds the headers that describe the decision d. rule is the rule in force, with any override applied.
func (h *limitHeaders) add(rule *bucket.Rule, d *bucket.Decision, x httpmw.XFields) {
	h.lists.Add(rule, d, 0)
	if x == (httpmw.XFields{}) {
		return
	}
	if h.x == nil {
		h.x = http.Header{}
	}
	httpmw.Responses{Draft: httpmw.NoDraft, X: x}.SetHeaders(h.x, rule, *d)
	h.x.Del("Retry-After") // adviseRetry chooses one Retry-After for all decisions
}

// adviseRetry raises Retry-After to d.RetryAfter, if d is a denial that waiting can end.
func (h *limitHeaders) adviseRetry(d *bucket.Decision) {
	if !d.Allowed && d.RetryAfter != bucket.Never {
		h.retryAfter = max(h.retryAfter, d.RetryAfter)
	}
}

// withRetryAdvice sets RetryAfter to unknownRetryDelay in a denial whose RetryAfter is 0. That is the case
// if no slot is free, and after a wait that has timed out.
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

// addTo adds the headers to a response. It keeps the values that a middleware around this handler has set.
func (h limitHeaders) addTo(header http.Header) {
	for name, value := range h.all {
		header.Add(name, value)
	}
}
