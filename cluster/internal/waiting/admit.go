package waiting

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// A backlog of jobs should wait in the user's job queue, not in the limiter. Suppose that 300
// workers start jobs that each make three calls to a provider, which allows 10 calls a second. Each
// call waits 30 s for its turn, so a job with a timeout of a minute fails before its last call, and
// starts again. The whole limit goes into calls whose results are thrown away.
//
// So a job calls AdmitJob before it starts, and AdmitJob keeps the key's wait queue short, in three
// steps:
//
//  1. It spaces the starts. Otherwise all workers would see the same free token.
//  2. It starts a job only if few calls are waiting, so that the running jobs finish first.
//  3. It postpones all other jobs, and spaces their returns like the calls. With random delays,
//     the provider would be idle at the end of a backlog, and most tries would be in vain.

const (
	// maxStartDelay is about the longest time that a job waits for its start. Job queues release
	// postponed jobs in batches, every 5 s. The jobs of one batch must keep the provider busy until
	// the next batch, so their starts are spread over a little more than that time.
	maxStartDelay = 6 * time.Second
	// maxReturnDelay is how far ahead the returns of jobs are booked. A postponed job can't be
	// recalled, so after the limit is raised, the jobs may keep returning at the old rate for this
	// long.
	maxReturnDelay = 5 * time.Minute
	// minJobDelay and maxJobDelay bound the delay of a postponed job. The job comes back within an
	// hour even if a monthly quota is used up, because an operator may raise or reset the quota.
	minJobDelay, maxJobDelay = time.Second, time.Hour
)

// AdmitJob implements cluster.Node.AdmitJob. c.Tokens is the cost of one of the job's calls, at
// least 1.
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

// admit takes the three steps that are listed at the top of this file. If the Decision is Allowed,
// the job can start. Otherwise it should come back after RetryAfter.
func (j *job) admit(ctx context.Context) (d bucket.Decision, err error) {
	f, err := j.peek(ctx)
	if err != nil || !f.isPaced() {
		return f.Decision, err
	}
	if f.wait() > maxStartDelay+f.shortQueue() { // the wait queue would still be long at the latest start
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

// capByDeadline caps a wait at a third of the time to the deadline of ctx. The job needs the other
// two thirds for its calls.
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
		// The schedule of returns is full, so other jobs will keep the provider busy for
		// maxReturnDelay. Come back before they are done, at a random time, or all jobs without a
		// booking would return together.
		delay = maxReturnDelay/2 + rand.N(maxReturnDelay/2)
	}
	return bucket.Decision{RetryAfter: max(delay, f.wait())}, err
}
