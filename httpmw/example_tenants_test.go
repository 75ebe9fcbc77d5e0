package httpmw_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
)

// account is a row of the service's database.
type account struct{ id, limit string }

type accountKey struct{}

func tenantOf(r *http.Request) account {
	t, _ := r.Context().Value(accountKey{}).(account)
	return t
}

// Each tenant has a limit of its own, from a database.
func Example_tenants() {
	node, err := cluster.Start(context.Background(), cluster.Config{})
	if err != nil {
		panic(err)
	}
	defer node.Close()
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})

	var rules bucket.Cache
	fallback := bucket.MustRule("api", "10/second")
	byTenant := func(r *http.Request) *bucket.Rule {
		rule, err := rules.Rule("api", tenantOf(r).limit) // your authentication has loaded the tenant
		if err != nil {
			slog.Error("a tenant has a bad limit", "tenant", tenantOf(r).id, "error", err)
			return fallback
		}
		return rule
	}
	byID := func(r *http.Request) (string, error) { return tenantOf(r).id, nil }
	handler := httpmw.New(node, httpmw.KeyFunc(byID)).RuleBy(byTenant).Wrap(page)

	for _, t := range []account{{"acme", "1/day"}, {"acme", "1/day"}, {"initech", "5/day"}, {"acme", "2/day"}, {"acme", "2/day"}} {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest("GET", "/", nil).WithContext(context.WithValue(context.Background(), accountKey{}, t)))
		fmt.Println(t.id, t.limit, w.Code)
	}
	// Output:
	// acme 1/day 200
	// acme 1/day 429
	// initech 5/day 200
	// acme 2/day 200
	// acme 2/day 429
}
