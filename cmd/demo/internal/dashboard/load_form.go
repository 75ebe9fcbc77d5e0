package dashboard

import (
	"fmt"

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

// parse validates the form. It returns the limit, and the bound that its admissions must not
// exceed. An error begins with the name of the invalid field.
func (f loadForm) parse() (l bucket.Limit, b loadtest.Bound, err error) {
	if f.Users < 1 || f.Users > maxUsers {
		return l, b, fmt.Errorf("users %d is not between 1 and %d", f.Users, maxUsers)
	}
	if err := f.loadtestPlan().Check(func(field string) string { return field }); err != nil {
		return l, b, err
	}
	limits, err := bucket.ParseLimits(f.Limit)
	switch {
	case err != nil:
		return l, b, fmt.Errorf("limit: %w", err)
	case len(limits) != 1:
		return l, b, fmt.Errorf("limit: %q has %d limits; use only one", f.Limit, len(limits))
	case limits[0].Count > maxLimit || limits[0].Burst > maxLimit:
		return l, b, fmt.Errorf("limit: %q is above %d", f.Limit, maxLimit)
	}
	if b, err = loadtest.BoundOf(limits[0]); err != nil {
		return l, b, fmt.Errorf("limit: %w", err)
	}
	return limits[0], b, nil
}

// rule builds the rule of the load. If f.Slack is set, the rule gets the maximum slack, half its
// capacity, so that even small limits have some.
func (f loadForm) rule(name string, l bucket.Limit) (*bucket.Rule, error) {
	if !f.Slack {
		return bucket.NewRule(name, []bucket.Limit{l})
	}
	slack := l.Capacity() / 2
	if slack == 0 {
		return nil, fmt.Errorf("slack: %q has a burst of 1; use a larger limit, or turn slack off", f.Limit)
	}
	rule, err := bucket.NewRule(name, []bucket.Limit{l}, bucket.WithSlack(slack))
	if err != nil {
		return nil, fmt.Errorf("slack: %w", err)
	}
	return rule, nil
}
