package main

import (
	"context"
	"fmt"
	"net/http"
	"os"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/contrib/credential"
)

// operatorRoutes returns the admin page.
func (s *service) operatorRoutes(node *cluster.Node) (http.Handler, error) {
	password := credential.New(os.Getenv("ADMIN_PASSWORD"))
	if err := password.Check(); err != nil {
		return nil, fmt.Errorf("ADMIN_PASSWORD: %w", err)
	}
	page, err := admin.New(node, admin.Options{Password: password, Rules: s.planRules, Find: s.findBuckets})
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.Handle("/admin/", http.StripPrefix("/admin", page))
	return mux, nil
}

// planRules returns the rules that RuleBy chooses, which the admin page can't find by itself.
func (s *service) planRules() (rules []*bucket.Rule) {
	for _, p := range s.plans {
		rules = append(rules, p.rate, p.quota)
	}
	return rules
}

// findBuckets lets an operator look a customer up without knowing the plan.
func (s *service) findBuckets(ctx context.Context, id string) ([]admin.Bucket, error) {
	c, err := s.store.customerByID(ctx, id)
	if err != nil {
		return nil, err
	}
	p, err := s.planOf(c)
	if err != nil {
		return nil, err
	}
	return []admin.Bucket{{Rule: p.rate, Key: c.id}, {Rule: p.quota, Key: c.id}}, nil
}
