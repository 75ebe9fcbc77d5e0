package httpmw

import (
	"net/http"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/ratelimitfields"
)

// Names of header fields in the canonical form of http.Header.
const (
	fieldPolicy     = "Ratelimit-Policy"
	fieldLimit      = "Ratelimit"
	fieldRetryAfter = "Retry-After"
)

// fields makes the header fields for the decisions of one rule. The parts that all responses share
// are prepared.
type fields struct {
	rule    *bucket.Rule
	answers *Answers
	texts   *ratelimitfields.Fields
	policy  string  // the value of RateLimit-Policy
	x       XFields // the fields of Answers.X, with canonical names
	draft6  XFields // the fields of Draft6, with canonical names
	exposed string  // the value of Access-Control-Expose-Headers if no other layer sets one

	numbersSize int // the usual length of all numbers in the fields of a response
}

func newFields(rule *bucket.Rule, a *Answers) *fields {
	f := &fields{rule: rule, answers: a, texts: ratelimitfields.New(rule), x: a.X.canonical(), draft6: draft6Fields().canonical()}
	f.policy = f.texts.Policy
	if a.Draft != Draft11 {
		var quotas []string
		for _, l := range rule.Limits() {
			quotas = append(quotas, ratelimitfields.Quota(l))
		}
		f.policy = strings.Join(quotas, ", ")
	}
	for _, l := range rule.Limits() { // the capacity stands once, and the remaining tokens twice
		f.numbersSize = max(f.numbersSize, timesSize+3*len(ratelimitfields.AppendCount(nil, l.Capacity())))
	}
	if a.Expose {
		f.exposed = strings.Join(a.names(), ", ")
	}
	return f
}

// set sets the fields for a decision. List fields keep the elements of other rules. The values are
// kept in space, or in new memory if space is too short.
func (f *fields) set(h http.Header, d *bucket.Decision, space []string) {
	if f.rule.Mode() == bucket.Off {
		return
	}
	jitter := f.answers.jitter()
	more, known := ratelimitfields.UntilMore(d)
	if known && more > 0 {
		more = addTime(more, jitter)
	}
	name := f.texts.Name(&d.Limit)
	v := values{header: h, space: space, textSize: len(name) + f.numbersSize}
	setExposed(&v, f.exposed)
	switch f.answers.Draft {
	case Draft11:
		f.setDraft11(&v, name, d, more, known)
	case Draft7:
		f.setDraft7(&v, d, jitter)
	case Draft6:
		f.setDraft6(&v, d, jitter)
	}
	if f.x != (XFields{}) {
		f.x.set(&v, d, jitter)
	}
	if known && !d.Allowed {
		setRetryAfter(&v, more, f.answers.RetryDate)
	}
}

// timesSize is enough for the times and the separators in the fields of most responses, in bytes.
const timesSize = 24

// setDraft11 sets the fields of draft-ietf-httpapi-ratelimit-headers-11.
func (f *fields) setDraft11(v *values, name string, d *bucket.Decision, more time.Duration, known bool) {
	limit := v.keep(ratelimitfields.AppendLimit(make([]byte, 0, 128), name, d, more, known))
	v.set(fieldLimit, ratelimitfields.AddLimit(v.header[fieldLimit], limit, name, d.Remaining, !d.Allowed))
	v.set(fieldPolicy, ratelimitfields.AddPolicies(v.header[fieldPolicy], f.policy))
}

// seconds rounds up, so that a client waits long enough.
func seconds(d time.Duration) int64 { return ratelimitfields.RoundUp(d, time.Second) }

// addTime returns d + more, or bucket.Never if the sum is too large.
func addTime(d, more time.Duration) time.Duration {
	if d > bucket.Never-more {
		return bucket.Never
	}
	return d + more
}
