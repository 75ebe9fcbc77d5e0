package main

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/cmd/demo/internal/dashboard"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/internal/catalog"
)

// adminPath is the path of the admin page at the load balancer.
const adminPath = dashboardPath + "admin/"

// newAdmin returns the admin page of a replica. It has no password, so put it behind
// dashboard.OnlyLocal.
func newAdmin(node *cluster.Node, log *slog.Logger) (http.Handler, error) {
	c := newCustomers()
	return admin.New(node, admin.Options{
		Rules: func() []*bucket.Rule { return []*bucket.Rule{c.free, c.gold} },
		Find: func(_ context.Context, name string) ([]admin.Bucket, error) {
			i := slices.IndexFunc(c.all, func(one customer) bool { return strings.EqualFold(one.name, name) })
			if i < 0 {
				return nil, fmt.Errorf("unknown customer %q; try acme, globex, initech or umbrella", name)
			}
			return []admin.Bucket{{Rule: c.all[i].plan, Key: c.all[i].name}}, nil
		},
		Authorize: func(*http.Request) bool { return true },
		Operator:  func(*http.Request) string { return "a visitor of the demo" },
		Log:       log,
	})
}

// withOwnCatalog wraps node so that middleware registers its rules in a separate catalog, which the
// admin page doesn't list. Otherwise the tutorials' twenty rules would clutter that page.
func withOwnCatalog(node *cluster.Node) bucket.Limiter {
	// Both the node and the new Catalog have the method that returns a catalog. Embed the node one
	// level deeper, so that Go promotes the new Catalog's method.
	type limiter struct{ bucket.Limiter }
	return &struct {
		limiter
		catalog.Catalog[*bucket.Rule]
	}{limiter: limiter{node}}
}

// adminPage serves the admin page of the first running replica. The first visit charges sample
// usage to the customers, so that the page has something to show.
func (d *demo) adminPage() http.Handler {
	var firstVisit sync.Once
	page := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		replicas := d.runningReplicas()
		if len(replicas) == 0 {
			writeProblem(w, http.StatusServiceUnavailable, "no replica is running")
			return
		}
		firstVisit.Do(func() {
			if err := newCustomers().seedUsage(context.WithoutCancel(r.Context()), replicas); err != nil {
				d.config.log.Warn("the customers could not use their quotas", "error", err)
			}
		})
		replicas[0].admin.ServeHTTP(w, r)
	})
	return dashboard.OnlyLocal(http.StripPrefix(strings.TrimSuffix(adminPath, "/"), page))
}
