package cluster_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// A renewal takes effect even if its answer comes too late. But renewing at a new owner needs a
// connection first, and a replica may learn of that owner only from an answer. So requests can lose
// their slots if keys move, answers are too slow, and that lasts 1 s or more. The first three cases
// each remove one condition. The last meets all three and still passes, which is not guaranteed.
func TestSlotsOnASlowNetwork(t *testing.T) {
	sim.Long(t)
	const jobs = 100
	const inTime, tooLate = sim.RequestTimeout * 4 / 5, sim.RequestTimeout * 4 / 3
	for name, tt := range map[string]struct {
		roundTrip, lasts time.Duration
		joins            bool
	}{
		"answers in time":   {inTime, 6 * time.Second, true},
		"no key moves":      {tooLate, 6 * time.Second, false},
		"for less than 1 s": {tooLate, 950 * time.Millisecond, true},
		"for 1.5 s":         {tooLate, 1500 * time.Millisecond, true},
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 6, func(s *sim.Cluster) {
				ctx, cancel := context.WithCancel(s.Context())
				defer cancel()
				rule := bucket.MustRule("job", "1 concurrent")
				for i := range jobs {
					release, _, err := s.Replicas[0].AcquireWait(ctx, rule, fmt.Sprint(i))
					setup.Must(t, err)
					defer release()
				}
				waiter := s.Replicas[1]
				if tt.joins {
					waiter = s.Start(1)[0]
				}
				var waiting sync.WaitGroup
				var twice atomic.Int64
				for i := range jobs {
					waiting.Go(func() {
						if release, _, err := waiter.AcquireWait(ctx, rule, fmt.Sprint(i)); err == nil {
							twice.Add(1)
							release()
						}
					})
				}
				for _, r := range s.Replicas {
					r.Host.SetDelay(tt.roundTrip / 2)
				}
				time.Sleep(tt.lasts)
				for _, r := range s.Replicas {
					r.Host.SetDelay(0)
				}
				time.Sleep(4 * time.Second)
				cancel()
				waiting.Wait()
				if twice.Load() > 0 {
					t.Errorf("%d of %d jobs have run twice", twice.Load(), jobs)
				}
			})
		})
	}
}
