package outgoing

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// call is one HTTP request or gRPC call, with all its tries. Each try is start, then finish, then release.
type call struct {
	limits
	key      string
	cost     int64
	deadline time.Time // of all waits

	tries    int
	receipt  bucket.Receipt // of the current try, under rule
	turn     bucket.Receipt // the same under requests
	pauseEnd time.Time      // of the pause that the last try has caused
}

func newCall(ctx context.Context, l limits, key string, cost int64) (*call, error) {
	if err := l.check(); err != nil {
		return nil, fmt.Errorf("outgoing: %w", err)
	}
	l = l.registered()
	if cost < 0 {
		return nil, fmt.Errorf("outgoing: Cost returned %d; give at least 0", cost)
	}
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(cmp.Or(l.maxWait, defaultMaxWait))
	}
	return &call{limits: l, key: key, cost: cost, deadline: deadline}, nil
}

// start waits until the next try may be sent. The error is a *WaitError. Without an error, the caller
// must call release when the provider's work has ended; it may do so more than once.
func (c *call) start(ctx context.Context) (release func(), err error) {
	waiting, cancel := context.WithDeadline(ctx, c.deadline)
	defer cancel()

	// The slot comes first. Requests that had their turns before it would go out in a bunch.
	release = func() {}
	if c.concurrent != nil {
		release, _, err = c.limiter.AcquireWait(waiting, c.concurrent, c.key)
		if err != nil {
			return nil, &WaitError{Err: err}
		}
	}
	if err := c.waitForTurn(waiting); err != nil {
		release()
		return nil, err
	}
	c.tries++
	settlementOf(ctx).record(c)
	return release, nil
}

// waitForTurn returns when the call has its turn under all rules, outside of any pause.
func (c *call) waitForTurn(ctx context.Context) error {
	for {
		if err := c.sleepThroughPause(ctx); err != nil {
			return err
		}
		if err := c.charge(ctx); err != nil {
			return err
		}
		if c.pauseLeft() <= 0 {
			return nil
		}
		// Another call was refused during the wait, and its block hasn't reached the owner of the key.
		c.refund(ctx, c.receipt, c.turn)
	}
}

// pauseLeft returns the rest of the pause that this process knows of without asking the Limiter.
func (c *call) pauseLeft() time.Duration {
	return max(time.Until(c.pauseEnd), time.Until(c.pauses.end(c.key)))
}

func (c *call) sleepThroughPause(ctx context.Context) error {
	left := c.pauseLeft()
	if left <= 0 {
		return nil
	}
	if left >= time.Until(c.deadline) {
		return &WaitError{Paused: true, RetryAfter: left, Err: context.DeadlineExceeded}
	}
	select {
	case <-time.After(left):
		return nil
	case <-ctx.Done():
		return &WaitError{Err: ctx.Err()}
	}
}

// answer is what a provider has said about a try.
type answer struct {
	pause   time.Duration // asked of all requests; or 0
	refused bool          // the provider hasn't done the work
}

// finish applies the provider's answer, even if ctx has ended.
func (c *call) finish(ctx context.Context, a answer) {
	if a.pause > 0 {
		c.pause(ctx, min(a.pause, cmp.Or(c.maxPause, defaultMaxPause)))
	}
	// Providers count a refused request, but not its tokens. The refund comes after the pause has begun, or the next
	// caller would spend these tokens at once.
	if a.refused && c.hasCost {
		settlementOf(ctx).forget(c)
		c.refund(ctx, c.receipt)
	}
}

// canRetry reports whether another try is allowed and worthwhile after an answer.
func (c *call) canRetry(ctx context.Context, a answer) bool {
	if !a.refused || a.pause <= 0 {
		return false
	}
	return c.tries < c.maxTries && ctx.Err() == nil && c.pauseEnd.Before(c.deadline)
}

// pause stops the requests of all replicas.
func (c *call) pause(ctx context.Context, d time.Duration) {
	c.pauseEnd = time.Now().Add(d)
	remove := c.pauses.add(c.key, c.pauseEnd)
	ctx, cancel := detach(ctx)
	defer cancel()
	var err error
	if c.requests != nil { // first, because its turn is the last step before a request is sent
		err = c.limiter.Block(ctx, c.requests, c.key, d)
	}
	if err == nil {
		err = c.limiter.Block(ctx, c.rule, c.key, d)
	}
	if err == nil { // or else the other replicas learn of the pause from their own requests
		remove()
	}
}

// refund gives charges of the current try back. If that fails, they stay, which is safe.
func (c *call) refund(ctx context.Context, receipts ...bucket.Receipt) {
	ctx, cancel := detach(ctx)
	defer cancel()
	for _, receipt := range receipts {
		_ = c.limiter.Refund(ctx, receipt)
	}
}

// grace is the time that a block or a refund may take after the deadline of the request.
const grace = 20 * time.Millisecond

// detach returns a context for work that must be done even if the caller has given up.
func detach(ctx context.Context) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return context.WithCancel(context.WithoutCancel(ctx))
	}
	return context.WithTimeout(context.WithoutCancel(ctx), max(grace, time.Until(deadline)))
}
