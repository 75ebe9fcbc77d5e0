package envoyrls_test

import (
	"maps"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/envoyrls"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// Each call counts as one decision, even if it only peeks, or needs a correction afterwards.
func TestCallCountsOnce(t *testing.T) {
	for name, source := range map[string]envoyrls.Source{
		"rules":     ruleSource(t, "rules: {d/user: 10/day}"),
		"a penalty": ruleSource(t, "rules: {d/user: 10/day; penalty 2/day fixed}"),
		"config":    config(t, "{domain: d, descriptors: [{key: user, rate_limit: {unit: day, requests_per_unit: 10}}]}"),
	} {
		synctest.Test(t, func(t *testing.T) {
			node := newNode(t)
			s := service(t, node, source, envoyrls.Options{})
			peek, take, tooCostly := request("d", "user=ann"), request("d", "user=ann"), request("d", "user=bob")
			peek.Descriptors[0].HitsAddend, take.HitsAddend, tooCostly.HitsAddend = wrapperspb.UInt64(0), 10, 11
			expect(t, s, peek, "OK: OK 10")
			expect(t, s, take, "OK: OK 0")
			for range 3 {
				expect(t, s, peek, denied)
			}
			_, err := s.ShouldRateLimit(t.Context(), tooCostly)
			setup.Must(t, err)

			got := map[cluster.Outcome]int64{}
			for _, d := range node.Metrics().Decisions {
				got[d.Outcome] += d.Count
			}
			if want := (map[cluster.Outcome]int64{cluster.Allowed: 2, cluster.Denied: 4}); !maps.Equal(got, want) {
				t.Errorf("%s: decisions = %v, want %v", name, got, want)
			}
		})
	}
}
