package cluster_test

import (
	"fmt"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// The number of rules has no bound, for example with a rule for each tenant.
func TestManyRules(t *testing.T) {
	sim.Long(t)
	node := setup.Node(t, cluster.Config{})
	for i := range 70_000 {
		rule := bucket.MustRule(fmt.Sprint("tenant ", i), fmt.Sprint(i+1, "/day"))
		if d, err := node.Take(t.Context(), rule, "alice", 1); err != nil || !d.Allowed || d.Degraded || d.Remaining != int64(i) {
			t.Fatalf("Take(rule %d) = %+v, %v; want allowed by the owner with %d remaining", i+1, d, err, i)
		}
	}
}
