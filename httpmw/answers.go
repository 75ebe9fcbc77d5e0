package httpmw

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"

	"github.com/shoal-dev/shoal/bucket"
)

// Answers says how responses tell clients about limits. The zero value gives the responses that
// the package comment describes; each field changes one detail. An Answers may be copied, and is
// safe for concurrent use.
//
// The Answers of a rule inherits its zero fields from those given earlier, for example to [New].
// But NoDraft inherits no X, so that a rule can hide its limit, and Message or ByAccept replaces
// Refused.
type Answers struct {
	// Draft is the version of draft-ietf-httpapi-ratelimit-headers. Default: Draft11.
	Draft Draft

	// X has the names of further header fields, such as those of XRateLimit: X-RateLimit-Limit,
	// X-RateLimit-Remaining and X-RateLimit-Reset. Default: none.
	X XFields

	// Expose lists the fields in Access-Control-Expose-Headers, so that a script from another
	// origin can read the fields (CORS). A layer that sets this header must be outside of the
	// middleware, since the middleware adds to the header.
	Expose bool

	// RetryDate sends Retry-After as a date by the clock of this replica, not in seconds. Seconds
	// are right whatever the clocks show.
	RetryDate bool

	// ByAccept writes refusals in HTML or plain text if the client's header Accept prefers them to
	// application/problem+json.
	ByAccept bool

	// Message returns the text of a refusal: the detail of the problem document, or the text of the
	// page. Default: the name of the limit that has denied the request, unless Draft is NoDraft.
	Message func(*http.Request, Refusal) string

	// Refused writes the whole refusal. Message and ByAccept must be empty then. The headers are
	// already set. If Refused doesn't call WriteHeader, the response has the Refusal's Status.
	// If Refused writes nothing at all, a client of gRPC or Connect gets the error of its protocol.
	Refused func(http.ResponseWriter, *http.Request, Refusal)
}

func (a Answers) apply(l *Limits, _ *limit) error {
	l.answers = a.inherit(l.answers)
	return a.validate()
}

// inherit returns a with its zero fields taken from base.
func (a Answers) inherit(base Answers) Answers {
	if a.Draft != NoDraft {
		a.X = cmp.Or(a.X, base.X)
	}
	a.Draft = cmp.Or(a.Draft, base.Draft)
	a.Expose = a.Expose || base.Expose
	a.RetryDate = a.RetryDate || base.RetryDate
	if a.Refused != nil {
		return a
	}
	if !a.shapesBody() {
		a.Refused = base.Refused
	}
	if a.Message == nil {
		a.Message = base.Message
	}
	a.ByAccept = a.ByAccept || base.ByAccept
	return a
}

func (a Answers) shapesBody() bool { return a.Message != nil || a.ByAccept }

// SetHeaders sets the same headers as [Limits.Wrap], for a handler that calls Take itself:
// RateLimit, RateLimit-Policy, and Retry-After for a denial. Fields for decisions under other rules
// stay in the lists. Unless the rule is in the mode bucket.Enforce, SetHeaders does nothing.
func SetHeaders(h http.Header, rule *bucket.Rule, d bucket.Decision) {
	Answers{}.SetHeaders(h, rule, d)
}

// SetHeaders does the same as the function SetHeaders, in the form of a.
func (a Answers) SetHeaders(h http.Header, rule *bucket.Rule, d bucket.Decision) {
	f := fields{answers: &a, header: h}
	f.add(rule, &d)
	f.flush()
}

func (a *Answers) validate() error {
	var errs []error
	if a.Draft > NoDraft {
		errs = append(errs, fmt.Errorf("Answers.Draft is %d; choose Draft11, Draft6 or NoDraft", a.Draft))
	}
	if a.Refused != nil && a.shapesBody() {
		errs = append(errs, errors.New("Answers.Refused would never use Message or ByAccept; leave one or the other out"))
	}
	return errors.Join(append(errs, a.X.validate())...)
}
