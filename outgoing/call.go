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
	key         string // under the user's rules
	providerKey string // under the rules of this package
	groupKey    string // the same for the call's group
	cost        int64
	deadline    time.Time // of all waits

	tries    int
	waited   time.Duration  // before the current try
	receipt  bucket.Receipt // of the current try, under rule
	turn     bucket.Receipt // the same under requests
	probe    *probe         // nil unless the current try is one
	credit   int64          // of the key, when the current try was sent; see tolerance.go
	earning  sync.WaitGroup // earnCredit runs beside the request
	pauseEnd time.Time      // of the pause that the last try has caused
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
	providerKey := l.rule.Name() + "/" + key
	return &call{limits: l, key: key, providerKey: providerKey, groupKey: groupKeyOf(providerKey, group), cost: cost, deadline: deadline}, nil
}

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
	var reading sync.WaitGroup // at once, because any delay after the turn makes the pace uneven
	var groupStreak int64
	reading.Go(func() { c.credit = c.used(ctx, creditRule, c.providerKey) })
	reading.Go(func() { groupStreak = c.used(ctx, streakRule, c.groupKey) })
	key, streak := c.providerKey, c.used(ctx, streakRule, c.providerKey)
	reading.Wait()
	if streak == 0 && c.credit > 0 {
		key, streak = c.groupKey, groupStreak
	}
	switch {
	case ctx.Err() != nil:
		return nil, false
	case c.pauseLeft() > 0: // another call was refused, and its block hasn't reached the owner
		return nil, false
	case streak == 0:
		c.earnCredit(ctx)
		return nil, true
	}
	p := c.startProbe(ctx, key, streak)
	return p, p != nil
}

// used reads a counter that the replicas share. It is 0 after an error, and if the user's rule
// isn't enforced.
func (c *call) used(ctx context.Context, rule *bucket.Rule, key string) int64 {
	if c.limiter.InForce(c.rule, c.key).Mode() != bucket.Enforce {
		return 0
	}
	usage, err := c.limiter.Usage(ctx, rule, key)
	if err != nil {
		return 0
	}
	return usage.Limits[0].Used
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
	c.earning.Wait()
	c.patience.noteClient(ctx, c.waited)
	if c.mayBeOversized(a) {
		a.pause = time.Second // refused probes make it longer
	}
	switch {
	case c.probe != nil:
		c.finishProbe(ctx, c.probe, a)
	case a.pause > 0:
		c.pause(ctx, a.pause)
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

// pause applies a refusal. It stops the call's group while the key has credit, and otherwise the
// requests of all replicas.
func (c *call) pause(ctx context.Context, d time.Duration) {
	ctx, cancel := detach(ctx)
	defer cancel()
	c.pauseEnd = time.Now().Add(min(d, cmp.Or(c.maxPause, defaultMaxPause)))
	if c.credit > 0 {
		isFirst := c.beginPause(ctx, c.groupKey, c.groupKey, groupRule)
		// Twenty calls of one group that were under way together count as one refusal.
		if counts := isFirst || c.probe != nil; !counts || c.spendCredit(ctx) {
			return
		}
	}
	// Requests comes first, because its turn is the last step before a request is sent.
	c.beginPause(ctx, c.providerKey, c.key, c.requests, c.rule)
	c.grantCredit(ctx)
}

// beginPause blocks a key under some rules, and begins a streak. It reports whether there was no
// streak yet.
func (c *call) beginPause(ctx context.Context, streakKey, key string, rules ...*bucket.Rule) (isFirst bool) {
	var counting sync.WaitGroup // another replica may own the streak, and must not delay the block
	counting.Go(func() { isFirst = c.extendStreak(ctx, streakStart, streakKey, 1) })
	c.block(ctx, key, rules)
	counting.Wait()
	return isFirst
}

// block blocks a key until pauseEnd, under those of the rules that aren't nil.
func (c *call) block(ctx context.Context, key string, rules []*bucket.Rule) {
	d, remove := time.Until(c.pauseEnd), c.pauses.add(key, c.pauseEnd)
	for _, rule := range rules {
		if rule == nil {
			continue
		}
		if err := c.limiter.Block(ctx, rule, key, d); err != nil {
			return // the other replicas learn of the pause from their own requests
		}
	}
	remove()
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
