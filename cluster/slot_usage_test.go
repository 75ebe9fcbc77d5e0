package cluster

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

func TestUsageOfSlotsShowsTheNextLapse(t *testing.T) {
	rule := bucket.MustRule("jobs", "5 concurrent")
	simulate(t, 1, func(t *testing.T, nodes []*Node) {
		for _, ttl := range []time.Duration{30 * time.Minute, time.Minute, time.Hour} {
			if _, _, err := nodes[0].AcquireLease(t.Context(), rule, "ann", ttl); err != nil {
				t.Fatal(err)
			}
		}
		u, err := nodes[0].Usage(t.Context(), rule, "ann")
		if err != nil || u.Limits[0].Used != 3 || u.Limits[0].ResetAfter.Round(10*time.Second) != time.Minute {
			t.Errorf("Usage() = %+v, %v; want 3 slots, and the next lapse in a minute", u, err)
		}
	})
}
