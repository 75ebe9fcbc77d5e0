package waiting

import (
	"context"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// A jobSchedule gives the jobs of one key consecutive spans of time, across all replicas. It is a leaky
// bucket whose tokens are microseconds, so the Delay of a Take is the time until the job's span begins. If
// three jobs each book 100 ms in an empty schedule, their delays are 0, 100 ms and 200 ms.
//
// A schedule is separate from the buckets of the user's rule, and is empty again within minutes. So a reset,
// a block or an override needn't change it, and users never see it.
type jobSchedule uint64

// The schedules of a key. Replicas of different versions share them, so the numbers must not change.
const (
	starts  jobSchedule = 1 // when jobs may start
	returns jobSchedule = 2 // when postponed jobs come back
)

// capacityStep is the unit to which the capacity of a schedule's bucket is rounded up. Each capacity makes a
// different limit, and owners and the connections between replicas keep a table of all limits in use.
// Rounding keeps those tables small.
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
