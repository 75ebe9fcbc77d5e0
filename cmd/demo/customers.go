package main

import (
	"context"
	"net/http"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

// customers are the paying users of the route /quota.
type customers struct {
	free, gold *bucket.Rule
	all        []customer
}

type customer struct {
	name       string
	plan       *bucket.Rule
	seedTokens int64 // total tokens that seedUsage requests for the customer
}

func newCustomers() customers {
	free := bucket.MustRule("api@free", "2000/minute; quota = 1000/month calendar")
	gold := bucket.MustRule("api@gold", "200000/minute; quota = 100000/month calendar")
	return customers{free, gold, []customer{{"acme", free, 1200}, {"globex", gold, 86400}, {"initech", free, 360}, {"umbrella", gold, 12600}}}
}

// handler serves /quota. It charges the customer named in the query; unknown customers get the free
// plan.
func (c customers) handler(limiter bucket.Limiter) http.Handler {
	name := func(r *http.Request) (string, error) { return r.URL.Query().Get("customer"), nil }
	plan := func(r *http.Request) *bucket.Rule {
		for _, one := range c.all {
			if one.name == r.URL.Query().Get("customer") {
				return one.plan
			}
		}
		return c.free
	}
	return httpmw.New(limiter, httpmw.KeyFunc(name)).RuleBy(plan).Wrap(http.HandlerFunc(serveResource))
}

// seedUsage charges each customer's seedTokens in equal parts, spread over the replicas, so that the
// admin page has something to show.
func (c customers) seedUsage(ctx context.Context, replicas []*replica) error {
	const requests = 24
	for _, one := range c.all {
		// Reset the usage first. acme's 20 charges of 50 tokens use up the quota of 1000 exactly. If a
		// visitor had already used 1 token, the 20th charge would be denied, and acme would have 49
		// tokens left instead of being denied on the admin page.
		if err := replicas[0].node.Reset(ctx, one.plan, one.name); err != nil {
			return err
		}
		for i := range requests {
			if _, err := replicas[i%len(replicas)].node.Take(ctx, one.plan, one.name, one.seedTokens/requests); err != nil {
				return err
			}
		}
	}
	return nil
}
