package dashboard

import (
	"errors"
	"fmt"
	"strings"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/loadtest"
)

// loadForm holds the fields of the page's "Load" form.
type loadForm struct {
	Users int    `json:"users"`
	Rate  int    `json:"rate"`  // requests per second of all users together
	Limit string `json:"limit"` // limit per user
	Slack bool   `json:"slack"` // whether the rule has slack
}

// firstLoad is the load that starts when the page is first opened. Its burst is small, so that the
// chart doesn't begin with a spike.
var firstLoad = loadForm{Users: 5, Rate: 600, Limit: "50/second burst 10"}

const (
	maxUsers = 1000
	maxLimit = 1_000_000 // largest count or burst that the form accepts
)

func (f loadForm) loadtestPlan() loadtest.Plan {
	return loadtest.Plan{Rate: f.Rate, Keys: f.Users, Duration: loadtest.MaxDuration}
}

// fieldError is an error in a field of the form, which the page marks.
type fieldError struct{ field, text string }

func (e fieldError) Error() string { return e.text }

func invalid(field, format string, args ...any) error {
	return fieldError{field, fmt.Sprintf(format, args...)}
}

const limitExamples = "Try 10/minute, 50/second burst 10 or 100/minute fixed."

// parse validates the form. It returns the limit, and the bound that its admissions must not
// exceed. An error is a fieldError.
func (f loadForm) parse() (l bucket.Limit, b loadtest.Bound, err error) {
	if f.Users < 1 || f.Users > maxUsers {
		return l, b, invalid("users", "Enter from 1 to %d users.", maxUsers)
	}
	if f.Rate < 1 || f.Rate > loadtest.MaxRate {
		return l, b, invalid("rate", "Enter from 1 to %d requests per second.", loadtest.MaxRate)
	}
	if strings.TrimSpace(f.Limit) == "" {
		return l, b, invalid("limit", "Enter a limit. %s", limitExamples)
	}
	limits, err := bucket.ParseLimits(f.Limit)
	switch {
	case err != nil:
		return l, b, f.explain(err)
	case len(limits) != 1:
		return l, b, invalid("limit", "%q has %d limits, and this page shows only one.", f.Limit, len(limits))
	case limits[0].Count > maxLimit || limits[0].Burst > maxLimit:
		return l, b, invalid("limit", "This page takes a count and a burst of up to %d.", maxLimit)
	}
	// MarshalText validates the limit. NewRule would too, but its error names a rule that the user never
	// sees.
	if _, err := limits[0].MarshalText(); err != nil {
		return l, b, invalid("limit", "Invalid %s.", strings.TrimPrefix(err.Error(), "bucket: "))
	}
	if b, err = loadtest.BoundOf(limits[0]); err != nil {
		return l, b, invalid("limit", "This page can't check concurrent requests or a calendar. %s", limitExamples)
	}
	return limits[0], b, nil
}

// explain returns a fieldError for the error that package bucket has found in f.Limit.
func (f loadForm) explain(err error) error {
	if _, err := bucket.ParseRule("load", f.Limit); err == nil {
		return invalid("limit", "This page takes a limit without settings. For slack, use its switch. %s", limitExamples)
	}
	if parseErr, ok := errors.AsType[*bucket.ParseError](err); ok {
		return invalid("limit", "%q isn't a limit: %s. %s", f.Limit, parseErr.Problem, limitExamples)
	}
	return invalid("limit", "%q isn't a valid limit: %v. %s", f.Limit, err, limitExamples)
}

// rule builds the rule of the load. If f.Slack is set, the rule gets the maximum slack, half its
// capacity, so that even small limits have some. An error is a fieldError.
func (f loadForm) rule(name string, l bucket.Limit) (*bucket.Rule, error) {
	rule, err := bucket.NewRule(name, []bucket.Limit{l})
	if err != nil {
		return nil, f.explain(err)
	}
	if !f.Slack {
		return rule, nil
	}
	rule, err = bucket.NewRule(name, []bucket.Limit{l}, bucket.WithSlack(l.Capacity()/2))
	if err != nil || rule.Slack() == 0 {
		return nil, invalid("slack", "Slack needs a token bucket or a window that allows at least 2 requests at once. Try 1000/second.")
	}
	return rule, nil
}
