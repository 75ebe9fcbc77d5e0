package waiting

import (
	"context"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// A jobSchedule gives the jobs of one key consecutive spans of time, across all replicas. It is a leaky
// bucket whose tokens are microseconds, so the Delay of a Take is the beginning of a span.
//
// A jobSchedule counts none of the rule's tokens, and is empty again within minutes. So a reset, a
// pause or an override needn't change it, and users never see it.
type jobSchedule uint64

// The schedules of a key. Replicas of different versions share them, so the numbers must not change.
const (
	starts  jobSchedule = 1 // when jobs may start
	returns jobSchedule = 2 // when postponed jobs come back
)

// capacityStep is the unit to which the capacity of a jobSchedule is rounded up. Owners and streams
// remember each distinct limit, so there must be few.
const capacityStep = 100 * time.Millisecond

// book books the next span of the given length, and returns the time until it begins. It books
// nothing if that time would exceed maxDelay by more than capacityStep.
func (j *job) book(ctx context.Context, s jobSchedule, length, maxDelay time.Duration) (delay time.Duration, isBooked bool, err error) {
	capacity := (maxDelay + length).Truncate(capacityStep) + capacityStep
	rule, err := bucket.NewRule("job-schedule", []bucket.Limit{
		{Count: time.Second.Microseconds(), Per: time.Second, Burst: capacity.Microseconds(), Algorithm: bucket.LeakyBucket},
	})
	if err != nil {
		return 0, false, err
	}
	d, err := j.node.TakeAuxiliary(ctx, j.Charge, uint64(s), rule, length.Microseconds())
	return d.Delay, d.Allowed, err
}
