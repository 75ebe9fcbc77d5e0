package httpmw

import (
	"errors"
	"net/http"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/middleware"
)

// request is an HTTP request on its way through the limits of one Wrap. The request is also the
// context of the handler, and contains the ResponseWriter of the handler, which saves allocations.
type request struct {
	middleware.Request[*http.Request]
	limits   *Limits
	response response
	values   [usualValues]string // the space of the header fields in the usual case
	inner    http.Request
}

// admit charges the request. If the result is false, admit has refused the request.
func (q *request) admit(w http.ResponseWriter, r *http.Request) bool {
	denial, err := q.Admit(r.Context(), q.limits.service.Service, q.limits.limits, r)
	switch {
	case err != nil:
		q.refuse(w, r, Refusal{Status: statusOf(err), Err: err})
	case denial != nil:
		q.deny(w, r, denial)
	default:
		return true
	}
	return false
}

// statusOf returns the status for a request without a decision.
func statusOf(err error) int {
	var fault *middleware.RequestError
	switch {
	case !errors.As(err, &fault):
		return http.StatusServiceUnavailable
	case errors.Is(err, ErrNoLength):
		return http.StatusLengthRequired
	default:
		return http.StatusBadRequest
	}
}

// finish settles the charges by the response, and sets the header fields. The response calls finish
// once, just before the header is sent.
func (q *request) finish(status int, h http.Header) {
	q.Settle(status, status >= http.StatusBadRequest, h)
	q.setFields(h)
}

// setFields sets the header fields for all decisions.
func (q *request) setFields(h http.Header) {
	space := q.values[:]
	for i := range q.Parts {
		if p := &q.Parts[i]; p.Decided && !(p.Limit.IsPenalty && p.Decision.Allowed) {
			q.fieldsOf(p).set(h, p.State(), space)
			space = nil
		}
	}
}

func (q *request) fieldsOf(p *middleware.Part[*http.Request]) *fields {
	rule := q.limits.service.InForce(p.Rule)
	if f := q.limits.fields[p.Place]; f != nil && f.rule == rule {
		return f
	}
	return q.limits.known.Get(rule, func(rule *bucket.Rule) *fields { return newFields(rule, &q.limits.answers) })
}

// serve calls the handler for an admitted request.
func (q *request) serve(w http.ResponseWriter, r *http.Request, next http.Handler) {
	q.inner = *r.WithContext(q)
	inner := &q.inner
	status := http.StatusInternalServerError // after a panic
	defer q.Release()                        // also if the function of CostAfter panics
	defer func() {
		q.response.commit(status, w.Header())
		q.SettleCost()
		passBack(r, inner)
	}()
	q.response = response{ResponseWriter: w, request: q, status: http.StatusOK}
	next.ServeHTTP(q.response.withMethods(), inner)
	status = http.StatusOK
	if !q.response.committed {
		q.ReportNoStatus()
	}
}

// passBack copies what a handler finds out about a request, as if there were only one copy of the
// request: the pattern is for the logger of an outer layer, and http.Server removes the temporary
// files of a form.
func passBack(r, inner *http.Request) {
	if inner.Pattern != r.Pattern {
		r.Pattern = inner.Pattern
	}
	if inner.MultipartForm != r.MultipartForm {
		r.MultipartForm = inner.MultipartForm
	}
}
