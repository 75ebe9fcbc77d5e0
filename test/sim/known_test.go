//go:build long

package sim

import "testing"

// The list of known bugs has only bugs that still exist, and their schedules break no other promise.
func TestKnownBugs(t *testing.T) {
	const runs = 20 // some bugs are races
	for _, b := range known {
		t.Run(b.name, func(t *testing.T) {
			t.Parallel()
			for run := range uint64(runs) {
				s := b.schedule
				s.Seed += run
				result := Simulate(t, s)
				if len(result.Violations) > 0 {
					t.Fatal(result.Summary())
				}
				if v, hasShown := result.Known[b.name]; hasShown {
					t.Logf("run %d: %v", run+1, v)
					return
				}
			}
			t.Errorf("the bug is gone, as issue %d plans; move its schedule to TestRegressions", b.issue)
		})
	}
}
