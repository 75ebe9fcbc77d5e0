package httpmw

import (
	"errors"
	"io"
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
	inner    http.Request        // the copy with this context, for key functions and the handler
}

// admit charges the request. If the result is false, admit has refused the request.
func (q *request) admit(w http.ResponseWriter, r *http.Request) bool {
	q.inner = *r.WithContext(q)
	denial, err := q.Admit(r.Context(), q.limits.service.Service, q.limits.limits, &q.inner)
	passBackBody(r, &q.inner)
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

// passBackBody keeps the body for the users of r, after a key function has read the body of inner. Such
// a function parses the form, or replaces the body by a copy. Only changes are written, because other
// goroutines may read r.
func passBackBody(r, inner *http.Request) {
	if r.PostForm == nil && inner.PostForm != nil || r.MultipartForm != inner.MultipartForm {
		r.Form, r.PostForm, r.MultipartForm = inner.Form, inner.PostForm, inner.MultipartForm
	}
	if !isSameBody(r.Body, inner.Body) {
		r.Body = inner.Body
	}
}

// isSameBody is a == b, but false for types whose comparison panics.
func isSameBody(a, b io.ReadCloser) (same bool) {
	defer func() { _ = recover() }()
	return a == b
}
