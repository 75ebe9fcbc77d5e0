package cluster_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/test/sim"
)

// The replica with the only snapshots starts last, and an owner is killed just after it has got
// their counts.
func TestCrashAfterLateRestore(t *testing.T) {
	sim.Long(t)
	for delay := 200 * time.Millisecond; delay < 250*time.Millisecond; delay += 15 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			s, old, keys := sim.New(t), newDisk(), keysOf(200)
			first := s.Start(1, saved(old))[0]
			s.Settle()
			for _, key := range keys {
				first.MustTake(monthly, key, 60)
			}
			endAll(s, nil, false)
			s.Started = 0

			volumes := []*mount{{disk: newDisk()}, {disk: newDisk()}, {disk: newDisk()}}
			for _, volume := range volumes {
				s.Start(1, saved(volume))
			}
			s.Settle()
			s.Net.SetLatency(10 * time.Millisecond)
			restorer := s.Start(1, saved(old))[0]
			time.Sleep(delay)
			volumes[0].gone.Store(true)
			s.Kill(s.Replicas[0])
			s.Settle()

			for _, key := range keys {
				if left := restorer.Left(monthly, key); left != 40 {
					t.Fatalf("killed after %v: %s has %d tokens left, want 40", delay, key, left)
				}
			}
		})
	}
}
