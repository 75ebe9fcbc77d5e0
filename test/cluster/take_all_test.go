package cluster_test

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

func TestNoReceiptsAfterADeniedTakeAll(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r, rule := s.StartAlone(), bucket.MustRule("api", "10/day")
		time.Sleep(time.Second)
		all, err := r.TakeAll(s.Context(), []bucket.Charge{{Rule: rule, Key: "a", Tokens: 1}, {Rule: rule, Key: "b", Tokens: 11}})
		if err != nil || all[0].Receipt != (bucket.Receipt{}) || all[0].Remaining != 10 {
			t.Errorf("%+v, %v", all[0], err)
		}
	})
}
