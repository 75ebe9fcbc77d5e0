package cluster_test

import (
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// Quotas that end with the last replica must not vanish silently, and all others must cause no alarm.
func TestCloseWarnsAboutDroppedQuotas(t *testing.T) {
	sim.Long(t)
	const month, minute = "5/month calendar", "5/minute"
	oneByOne := func(s *sim.Cluster) {
		for len(s.Replicas) > 0 {
			s.Leave(s.Replicas[0])
		}
	}
	for name, c := range map[string]struct {
		start       func(*sim.Cluster)
		limit       string
		leave       func(*sim.Cluster)
		least, most int
	}{
		"a standalone replica": {func(s *sim.Cluster) { s.Add(s.StartAlone()) }, month, oneByOne, 100, 100},
		"one by one":           {func(s *sim.Cluster) { s.Start(3) }, month, oneByOne, 100, 100},
		// Both the owner and the standby may still have a count.
		"all at once":    {func(s *sim.Cluster) { s.Start(3) }, month, func(s *sim.Cluster) { s.LeaveAtOnce(s.Replicas) }, 100, 200},
		"a deploy":       {func(s *sim.Cluster) { s.Start(2) }, month, func(s *sim.Cluster) { s.Deploy() }, 0, 0},
		"a short limit":  {func(s *sim.Cluster) { s.Start(1) }, minute, oneByOne, 0, 0},
		"with snapshots": {func(s *sim.Cluster) { s.Start(1, saved(newDisk())) }, month, oneByOne, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				c.start(s)
				if len(s.Replicas) > 1 {
					s.Settle()
				}
				replicas, rule := slices.Clone(s.Replicas), bucket.MustRule("quota", c.limit)
				setup.Must(s, replicas[0].WaitReady(s.Context()))
				for key := range 100 {
					replicas[0].MustTake(rule, strconv.Itoa(key), 5)
				}
				setup.Must(s, replicas[0].Block(s.Context(), rule, "blocked", time.Minute))
				c.leave(s)

				dropped := 0
				for _, r := range replicas {
					for _, match := range regexp.MustCompile(`WARN.*persistence.* counts=(\d+)`).FindAllStringSubmatch(r.Log.String(), -1) {
						counts, _ := strconv.Atoi(match[1])
						dropped += counts
					}
				}
				if dropped < c.least || dropped > c.most {
					s.Errorf("the warnings name %d dropped counts, want %d to %d", dropped, c.least, c.most)
				}
			})
		})
	}
}
