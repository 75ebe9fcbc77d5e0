package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// The budgets for the bytes that three replicas write. docs/internals/resources.md has the results.
func TestBytesWrittenPerDay(t *testing.T) {
	sim.Long(t)
	for _, tt := range []struct {
		quotas, perSecond int
		restarts          int // each lengthens the history that is saved with a partition
		maxGB             float64
	}{
		{100, 5, 0, 0.2},
		{100, 5, 4, 0.3},
		{10_000, 20, 0, 1.2},
		{100_000, 100, 0, 6},
	} {
		t.Run(fmt.Sprintf("%d quotas after %d restarts", tt.quotas, tt.restarts), func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				shared, rule, keys := newDisk(), bucket.MustRule("quota", "1000000/720h fixed"), keysOf(tt.quotas)
				first := s.Start(1, saved(shared))[0]
				s.Settle()
				for _, key := range keys { // equal counts and times would compress too well
					first.MustTake(rule, key, 1+s.Random.Int64N(1000))
					time.Sleep(time.Duration(s.Random.Int64N(int64(time.Millisecond))))
				}
				s.Start(2, saved(shared))
				s.Settle()
				for range tt.restarts {
					endAll(s, nil, false)
					s.StartAnew(3, saved(shared))
					s.Settle()
				}
				time.Sleep(maxSaveDelay)

				const duration = 4 * time.Minute
				before, began := savedBytes(s), time.Now()
				for i := range tt.perSecond * int(duration.Seconds()) {
					time.Sleep(time.Until(began.Add(time.Duration(i) * time.Second / time.Duration(tt.perSecond))))
					s.Any().MustTake(rule, keys[s.Random.IntN(len(keys))], 1)
				}
				gb := float64(savedBytes(s)-before) / 1e9 * 24 / duration.Hours()
				t.Logf("%.2f GB a day", gb)
				if gb > tt.maxGB {
					t.Errorf("want at most %v", tt.maxGB)
				}
			})
		})
	}
}

func savedBytes(s *sim.Cluster) (sum int64) {
	for _, r := range s.Replicas {
		sum += r.Metrics().Snapshots.SavedBytes
	}
	return sum
}
