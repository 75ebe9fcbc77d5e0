package outgoing

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// call is one HTTP request or gRPC call, with all its tries. Each try is start, then finish, then
// release.
type call struct {
	limits
	key      string
	groupKey string
	cost     int64
	deadline time.Time // of all waits

	tries    int
	waited   time.Duration  // before the current try
	receipt  bucket.Receipt // of the current try, under rule
	turn     bucket.Receipt // the same under requests
	probe    *probe         // nil unless the current try is one
	pauseEnd time.Time      // of the pause that the last try has caused, or of the group's

	isIsolated bool // a refusal of the current try pauses only its group
}

func newCall(ctx context.Context, l limits, key, group string, cost int64) (*call, error) {
	if err := l.check(); err != nil {
		return nil, fmt.Errorf("outgoing: %w", err)
	}
	l = l.registered()
	if cost < 0 {
		return nil, fmt.Errorf("outgoing: Cost returned %d; give at least 0", cost)
	}
	deadline := time.Now().Add(l.longestWait(ctx))
	return &call{limits: l, key: key, groupKey: groupKeyOf(l.rule, key, group), cost: cost, deadline: deadline}, nil
}

func (c *call) isEnforced() bool { return c.limiter.InForce(c.rule, c.key).Mode() == bucket.Enforce }

// start waits until the next try may be sent. The error is a *WaitError. Without an error, the
// caller must call release when the provider's work has ended; it may do so more than once.
func (c *call) start(ctx context.Context) (release func(), err error) {
	began := time.Now()
	freeSlot, err := c.waitInQueues(ctx)
	sent := time.Now()
	c.waited = sent.Sub(began)
	if err != nil {
		if ctx.Err() != nil { // otherwise nobody knows whether the client would have stayed
			c.patience.noteClient(ctx, c.waited)
		}
		return nil, err
	}
	return sync.OnceFunc(func() {
		if deadline, ok := ctx.Deadline(); ok {
			c.patience.noteWork(time.Since(sent), deadline.Sub(began))
		}
		freeSlot()
	}), nil
}

// waitInQueues returns when the call has a slot, and its turn under all rules, outside of any pause.
func (c *call) waitInQueues(ctx context.Context) (release func(), err error) {
	waiting, cancel := context.WithDeadline(ctx, c.deadline)
	defer cancel()
	for delay := time.Duration(0); ; delay = probePoll {
		// A paused call holds no slot, or a paused group could take all slots from the others.
		c.lookUpGroup(waiting)
		if err := c.sleepThroughPause(waiting, max(delay, c.pauseLeft())); err != nil {
			return nil, err
		}
		// The slot comes first. Requests that had their turns before it would go out in a bunch.
		release, err = c.waitForSlot(ctx)
		if err != nil {
			return nil, &WaitError{Err: err}
		}
		if err := c.charge(waiting); err != nil {
			release()
			return nil, err
		}
		var ok bool
		if c.probe, ok = c.clearToSend(ctx); ok {
			c.tries++
			settlementOf(ctx).record(c)
			return release, nil
		}
		c.refund(ctx, c.receipt, c.turn)
		release()
	}
}

// waitForSlot leaves a tenth of the time for the turn. Under overload, each slot goes to the call
// that is about to give up, which would otherwise have no time left to ask for its tokens.
func (c *call) waitForSlot(ctx context.Context) (release func(), err error) {
	if c.concurrent == nil {
		return func() {}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Until(c.deadline)/10*9)
	defer cancel()
	release, _, err = c.limiter.AcquireWait(ctx, c.concurrent, c.key)
	return release, err
}

// clearToSend reports whether the call may use its turn. After a pause it must become the probe.
func (c *call) clearToSend(ctx context.Context) (_ *probe, ok bool) {
	streak := c.streak(ctx)
	switch {
	case ctx.Err() != nil:
		return nil, false
	case c.pauseLeft() > 0: // another call was refused, and its block hasn't reached the owner
		return nil, false
	case streak == 0:
		return nil, true
	}
	p := c.startProbe(ctx, streak)
	return p, p != nil
}

// pauseLeft returns the rest of the pause that this process knows of without asking the Limiter.
func (c *call) pauseLeft() time.Duration {
	return max(time.Until(c.pauseEnd), time.Until(c.pauses.end(c.key)), time.Until(c.pauses.end(c.groupKey)))
}

func (c *call) sleepThroughPause(ctx context.Context, left time.Duration) error {
	if err := ctx.Err(); err != nil {
		return &WaitError{Err: err}
	}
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

// finish applies the provider's answer, even if ctx has ended.
func (c *call) finish(ctx context.Context, a answer) {
	c.patience.noteClient(ctx, c.waited)
	if c.mayBeOversized(a) {
		a.pause = time.Second // refused probes make it longer
	}
	switch {
	case c.probe != nil:
		c.finishProbe(ctx, c.probe, a)
	case a.pause > 0:
		var counting sync.WaitGroup // another replica may own the streak, and must not delay the block
		counting.Go(func() {
			if isFirst := c.extendStreak(ctx, streakStart, 1); isFirst {
				c.isolate(ctx)
			}
		})
		c.pause(ctx, a.pause)
		counting.Wait()
	}
	if a.outcome == served && a.pause == 0 {
		c.lastServed.Store(new(c.groupKey))
	}
	// Refunds come after the pause has begun, or the next caller would spend these tokens at once.
	switch {
	case a.outcome == unsent:
		settlementOf(ctx).forget(c)
		c.refund(ctx, c.receipt, c.turn)
	case a.outcome == turnedAway && c.hasCost: // providers count the request, but not its tokens
		settlementOf(ctx).forget(c)
		c.refund(ctx, c.receipt)
	}
}

// mayBeOversized reports whether a refusal may concern only this call. Some providers ask for a
// day's pause after a prompt that can never pass, and a user who repeats it would stop all calls.
func (c *call) mayBeOversized(a answer) bool {
	return c.hasCost && c.maxPause == 0 && a.pause > time.Hour
}

// canRetry reports whether another try is allowed and worthwhile after an answer.
func (c *call) canRetry(ctx context.Context, a answer) bool {
	if a.outcome != turnedAway || a.pause <= 0 {
		return false
	}
	return c.tries < c.maxTries && ctx.Err() == nil && c.pauseEnd.Before(c.deadline)
}

// pause stops the requests of all replicas, or only those of an isolated group.
func (c *call) pause(ctx context.Context, d time.Duration) {
	d = min(d, cmp.Or(c.maxPause, defaultMaxPause))
	c.pauseEnd = time.Now().Add(d)
	rules, key := c.pausedBuckets()
	remove := c.pauses.add(key, c.pauseEnd)
	ctx, cancel := detach(ctx)
	defer cancel()
	for _, rule := range rules {
		if err := c.limiter.Block(ctx, rule, key, d); err != nil {
			return // the other replicas learn of the pause from their own requests
		}
	}
	remove()
}

// pausedBuckets returns what a refusal of this call blocks, in the order of the blocks.
func (c *call) pausedBuckets() (rules []*bucket.Rule, key string) {
	switch {
	case c.isIsolated:
		return []*bucket.Rule{groupRule}, c.groupKey
	case c.requests != nil: // first, because its turn is the last step before a request is sent
		return []*bucket.Rule{c.requests, c.rule}, c.key
	}
	return []*bucket.Rule{c.rule}, c.key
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
