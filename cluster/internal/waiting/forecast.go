package waiting

import (
	"context"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/store"
)

const (
	// releaseInterval is how often a job queue looks for postponed jobs that are due. River and asynq
	// both do so every 5 s.
	releaseInterval = 5 * time.Second
	// queueMargin is added to the interval between two calls in shortQueue. With the margin, the next
	// job starts before the wait queue is empty, which keeps the provider busy while a job that has
	// just started is on its way to its first call.
	queueMargin = 250 * time.Millisecond
)

// forecast is the answer that a job's first call would get if the job started now.
type forecast struct {
	Answer       // the answer to a Peek
	tokens int64 // the cost of one call
}

// peek asks the key's owner for a forecast. Like Wait, it returns bucket.ErrNever if a call can
// never pass, and bucket.ErrClosed if the node is closing.
func (j *job) peek(ctx context.Context) (f forecast, err error) {
	f.tokens = j.Tokens
	rule := j.node.InForce(j.Rule, j.Key)
	if rule.Mode() != bucket.Enforce {
		f.Allowed = true
		return f, nil
	}
	if isClosed(j.node.Closing()) {
		return f, bucket.ErrClosed
	}
	f.Answer, err = j.node.Ask(ctx, j.Charge, store.Request{Op: store.Peek, Caller: callerUnder(rule)})
	if f.RetryAfter == bucket.Never {
		return f, bucket.ErrNever
	}
	return f, err
}

// isPaced reports whether jobs should be spaced at the rate of the limit. If not, the Decision
// applies to all jobs alike: they all start, or they all come back when the denial ends.
//
// Jobs aren't spaced after a block, a penalty or a denial by the failure policy. Suppose that a key
// with 20,000 calls a day is blocked for 20 s, because the provider has asked for a pause. If the
// jobs came back at the limit's rate, one every 4 s, the pause would delay them for minutes,
// although most of the quota is left.
func (f forecast) isPaced() bool {
	if f.Path == bucket.PathNone { // the rule isn't enforced, or the limiter has panicked
		return false
	}
	switch f.Reason {
	case bucket.ByBlock, bucket.ByPenalty, bucket.ByPolicy:
		return false
	}
	return f.Limit.Count > 0 // a limit that an override has set to 0 has no rate
}

// wait returns the time until the call would get its turn.
func (f forecast) wait() time.Duration { return max(f.RetryAfter, f.Delay) }

// availableCalls returns how many calls could pass without waiting, besides the call of the
// forecast.
func (f forecast) availableCalls() int64 {
	if f.Limit.Algorithm == bucket.LeakyBucket { // its Remaining is room to wait in, not calls that may pass now
		return 0
	}
	return f.Remaining / f.tokens
}

// callInterval returns the time in which the scarcest limit regains the tokens of one call, but at
// most an hour.
func (f forecast) callInterval() time.Duration { return min(timeFor(f.Limit, f.tokens), maxWait) }

// jobInterval returns the time between the starts of two jobs. That is callInterval, or less if the
// bucket has tokens for further calls.
//
// Suppose that a fresh quota has 10,000 tokens, which jobs may use as fast as they can. The forecast
// doesn't show the calls that running jobs have yet to make. If all workers started at once, all jobs
// would be half done when the quota runs out. So the starts are spaced such that the available tokens
// would last for releaseInterval, if each job made one call. For calls of one token, the starts are
// at most 0.5 ms apart with 10,000 tokens left, and at most 0.5 s with 10.
func (f forecast) jobInterval() time.Duration {
	if f.availableCalls() == 0 {
		return f.callInterval()
	}
	return min(f.callInterval(), releaseInterval/time.Duration(f.availableCalls()))
}

// shortQueue returns the longest time that a job's first call may have to wait, if the job is to
// start.
func (f forecast) shortQueue() time.Duration {
	return min(f.callInterval()+queueMargin, releaseInterval)
}
