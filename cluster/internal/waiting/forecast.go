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
	// queueMargin is the time by which a short queue may exceed one call. It keeps the provider busy
	// while a job that has just started is on its way to its first call.
	queueMargin = 250 * time.Millisecond
)

// forecast is what a job's first call would meet if the job started now.
type forecast struct {
	Answer       // of a Peek
	tokens int64 // of one call
}

// peek asks the key's owner for a forecast. It returns the error of Wait if no call would get a turn.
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

// isPaced reports whether the rate of a limit decides when jobs can start. If not, the Decision
// applies to all jobs alike: they start, or they come back when the denial ends.
//
// A provider asks for a pause of 20 s, under 20,000 calls a day. If the jobs came back at that rate,
// one every 4 s, the pause would cost minutes, although most of the quota is left.
func (f forecast) isPaced() bool {
	if f.Path == bucket.PathNone { // the rule isn't enforced, or the limiter has panicked
		return false
	}
	switch f.Reason {
	case bucket.ByBlock, bucket.ByPenalty, bucket.ByPolicy:
		return false
	}
	return f.Limit.Count > 0 // an override may have lowered it to 0 for a while
}

// wait returns the time until the call would get its turn.
func (f forecast) wait() time.Duration { return max(f.RetryAfter, f.Delay) }

// availableCalls returns how many further calls could leave at once.
func (f forecast) availableCalls() int64 {
	if f.Limit.Algorithm == bucket.LeakyBucket { // Remaining counts the free places in its queue
		return 0
	}
	return f.Remaining / f.tokens
}

// callInterval returns the time in which the scarcest limit regains the tokens of one call, but at
// most an hour.
func (f forecast) callInterval() time.Duration { return min(timeFor(f.Limit, f.tokens), maxWait) }

// jobInterval returns the time between two jobs: that between two calls, or less if tokens are saved.
//
// A fresh quota has 10,000 tokens, which jobs may use as fast as they can. But a job's calls show
// only after its start. If all workers started at once, all would be halfway when the quota ends. So
// the saved tokens are spread over a few seconds, and the starts slow down as they run out.
func (f forecast) jobInterval() time.Duration {
	if f.availableCalls() == 0 {
		return f.callInterval()
	}
	return min(f.callInterval(), releaseInterval/time.Duration(f.availableCalls()))
}

// shortQueue returns the length of the longest queue of calls behind which a job may start.
func (f forecast) shortQueue() time.Duration {
	return min(f.callInterval()+queueMargin, releaseInterval)
}
