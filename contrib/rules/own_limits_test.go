package rules_test

import (
	"testing"

	"github.com/shoal-dev/shoal/bucket/buckettest"
	"github.com/shoal-dev/shoal/contrib/rules"
	"github.com/shoal-dev/shoal/internal/ownlimit"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// The admin page must not take an edit of the file for the limits of single customers.
func TestEditsAreNoOwnLimits(t *testing.T) {
	limiter := buckettest.New(t)
	for _, text := range []string{"100/hour", "3/hour"} {
		set, err := rules.Parse("rules.yaml", []byte("rules:\n  api: "+text))
		setup.Must(t, err)
		rule, _ := set.Rule("api")
		ownlimit.Observe(t.Context(), limiter, rule)
		if isReported, err := ownlimit.IsReported(t.Context(), limiter, rule); isReported || err != nil {
			t.Errorf("IsReported(%v) = %t, %v; want false", rule, isReported, err)
		}
	}
}
