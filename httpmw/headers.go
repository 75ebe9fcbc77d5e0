package httpmw

import (
	"net/http"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/middleware/ratelimitfields"
)

// Names of header fields in the canonical form of http.Header.
const (
	fieldPolicy     = "Ratelimit-Policy"
	fieldLimit      = "Ratelimit"
	fieldRetryAfter = "Retry-After"
)

// setFields sets the fields for a decision. List fields keep the elements of other rules.
func (a *Answers) setFields(h http.Header, rule *bucket.Rule, d *bucket.Decision) {
	if rule.Mode() != bucket.Enforce || d.WouldDeny { // clients slow down by these fields
		return
	}
	if a.Expose {
		expose(h, a.names())
	}
	a.setPolicy(h, rule)
	if d.BySlack { // this replica doesn't know the tokens that are left
		return
	}
	switch a.Draft {
	case Draft11:
		h.Set(fieldLimit, ratelimitfields.AddLimit(h[fieldLimit], ratelimitfields.Limit(d), !d.Allowed))
	case Draft6:
		draft6Fields().set(h, d)
	}
	if a.X != (XFields{}) {
		a.X.set(h, d)
	}
	if d.Allowed {
		return
	}
	if more, known := ratelimitfields.UntilMore(d); known {
		setRetryAfter(h, more, a.RetryDate)
	}
}

// setPolicy adds the limits of a rule to RateLimit-Policy.
func (a *Answers) setPolicy(h http.Header, rule *bucket.Rule) {
	switch a.Draft {
	case Draft11:
		h.Set(fieldPolicy, ratelimitfields.AddPolicies(h[fieldPolicy], ratelimitfields.Policy(rule)))
	case Draft6:
		addQuotas(h, rule)
	}
}

// setCount sets a field to a number, unless the name is empty.
func setCount(h http.Header, name string, n int64) {
	if name != "" {
		h.Set(name, ratelimitfields.Count(n))
	}
}

// seconds rounds up, so that a client waits long enough.
func seconds(d time.Duration) int64 { return ratelimitfields.RoundUp(d, time.Second) }
