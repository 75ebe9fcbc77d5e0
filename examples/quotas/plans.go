package main

import (
	"errors"
	"fmt"

	"github.com/shoal-dev/shoal/bucket"
)

// A plan has a rate, which protects the service, and a quota, which the customer pays for.
type plan struct{ rate, quota *bucket.Rule }

// allPlans returns the plans by name. To add a plan, add a line, and deploy that to all replicas before you
// give the plan to a customer.
//
// Shoal counts a customer's usage under the rule's name before the @, the limit's name before the =, and the
// quota's period. Keep these three the same in all plans, or a change of plan starts at zero.
func allPlans() map[string]plan {
	return map[string]plan{
		"free": {bucket.MustRule("rate@free", "60/minute"), bucket.MustRule("quota@free", "quota = 1000/month calendar")},
		"gold": {bucket.MustRule("rate@gold", "600/minute"), bucket.MustRule("quota@gold", "quota = 100000/month calendar")},
	}
}

var errUnknownPlan = errors.New("unknown plan")

// planOf returns a customer's plan, or errUnknownPlan if the database names a plan that this build lacks.
func (s *service) planOf(c customer) (plan, error) {
	p, ok := s.plans[c.plan]
	if !ok {
		return p, fmt.Errorf("customer %q has the %w %q; add it to plans.go", c.id, errUnknownPlan, c.plan)
	}
	return p, nil
}
