package middleware

import (
	"slices"
	"testing"
)

func TestShownChecks(t *testing.T) {
	simulate(t, "three limits", func(s *service) {
		limits := []limit{newLimit("tight", "1/hour"), newLimit("hidden", "1/hour; mode shadow"), newLimit("loose", "9/hour")}
		for _, want := range [][]string{{"tight", "loose"}, {"tight", "loose", "tight"}} { // a denial is repeated
			req, denial, err := s.admit(call{}, limits...)
			if err != nil {
				s.t.Fatal(err)
			}
			var got []string
			for _, rule := range req.ShownChecks(denial) {
				got = append(got, rule.Name())
			}
			if !slices.Equal(got, want) {
				s.t.Errorf("ShownChecks(%v) = %q, want %q", denial, got, want)
			}
			if nearest := req.ShownCheckNearestToDenial().Rule.Name(); nearest != "tight" {
				s.t.Errorf("ShownCheckNearestToDenial() is %q, want tight", nearest)
			}
		}
	})
}
