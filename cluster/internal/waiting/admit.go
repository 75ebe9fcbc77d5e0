package waiting

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// A backlog belongs in the job queue, not in the limiter. Suppose that 300 workers start jobs of
// three calls, under 10 calls a second. Each call waits 30 s, so every job runs out of time before
// its last call and starts again. The whole limit goes into calls that are thrown away.
//
// So a job asks before it starts, and AdmitJob keeps the queue of calls short, in three steps:
//
//  1. It spaces the starts. Otherwise all workers would see the same free token.
//  2. It starts a job only behind a short queue of calls, so that the running jobs finish first.
//  3. It gives every other job a time to come back, at the pace of the calls. With random delays,
//     the provider would be idle at the end of a backlog, and most tries would be in vain.

const (
	// maxStartDelay is about the longest time that a job waits for its start. Job queues release
	// postponed jobs in batches, every 5 s, and a batch must keep the provider busy until the next.
	maxStartDelay = 6 * time.Second
	// maxReturnDelay is how far ahead the returns of jobs are booked. A postponed job can't be
	// recalled, so this is also how long a backlog takes to notice a higher limit.
	maxReturnDelay = 5 * time.Minute
	// minJobDelay and maxJobDelay bound the delay of a postponed job. It comes back within an hour
	// because an operator may raise or reset a used-up quota.
	minJobDelay, maxJobDelay = time.Second, time.Hour
)

// AdmitJob implements cluster.Node.AdmitJob. c has the tokens of one call, at least 1.
func AdmitJob(ctx context.Context, n Node, c bucket.Charge) (time.Duration, error) {
	j := job{n, c}
	d, err := j.admit(ctx)
	if err != nil || d.Allowed {
		return 0, err
	}
	return min(max(d.RetryAfter, minJobDelay), maxJobDelay), nil
}

// job is one call of AdmitJob.
type job struct {
	node Node
	bucket.Charge
}

// admit takes the three steps. If the Decision is Allowed, the job can start. Otherwise it should
// come back after RetryAfter.
func (j *job) admit(ctx context.Context) (d bucket.Decision, err error) {
	f, err := j.peek(ctx)
	if err != nil || !f.isPaced() {
		return f.Decision, err
	}
	if f.wait() > maxStartDelay+f.shortQueue() { // the queue would still be long at the start
		return j.postpone(ctx, f)
	}

	delay, isBooked, err := j.book(ctx, starts, min(f.jobInterval(), releaseInterval), capByDeadline(ctx, maxStartDelay))
	if err != nil {
		return d, err
	}
	if !isBooked {
		return j.postpone(ctx, f)
	}
	if delay > 0 {
		if err := sleep(ctx, j.node, delay, nil); err != nil {
			return d, err
		}
		f, err = j.peek(ctx)
		if err != nil || !f.isPaced() {
			return f.Decision, err
		}
	}

	if f.wait() <= f.shortQueue() {
		return bucket.Decision{Allowed: true}, nil
	}
	return j.postpone(ctx, f)
}

// capByDeadline caps a wait at a third of the time to the deadline of ctx. The job needs the rest
// for its calls.
func capByDeadline(ctx context.Context, wait time.Duration) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return wait
	}
	return min(wait, max(0, time.Until(deadline)/3))
}

// postpone returns a denial with the time at which the job should come back.
func (j *job) postpone(ctx context.Context, f forecast) (bucket.Decision, error) {
	delay, isBooked, err := j.book(ctx, returns, min(f.jobInterval(), maxReturnDelay), maxReturnDelay)
	if !isBooked {
		// Other jobs will keep the provider busy. Come back while they do, but not with all the rest.
		delay = maxReturnDelay/2 + rand.N(maxReturnDelay/2)
	}
	return bucket.Decision{RetryAfter: max(delay, f.wait())}, err
}
