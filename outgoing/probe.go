package outgoing

import (
	"context"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// The end of a pause doesn't prove that the provider is back. So one call goes first, as in a
// half-open circuit breaker: the probe. All replicas share the state for that, under these rules.
var (
	// streakRule has a token in use for each pause in a row. While it has any, only probes are
	// sent. Its failure policy keeps the kill switch away from it.
	streakRule = bucket.MustRule("outgoing pauses", "10/day; policy deny")
	// streakStart takes only the first token. Twenty calls that were under way together get twenty
	// refusals, but that is one pause.
	streakStart = streakRule.LowPriority(90)
	probeRule   = bucket.MustRule("outgoing probes", "1 concurrent")
)

const (
	// probeTime is the time after which a probe without an answer counts as accepted. Refusals come
	// quickly, whereas a language model may work for minutes.
	probeTime = 2 * time.Second
	// probePoll is the time after which a call that has yielded to a probe tries again.
	probePoll = 250 * time.Millisecond
)

// probe is the right to send the first call after a pause.
type probe struct {
	streak  int64 // the pauses in a row before it
	release func()
	timer   *time.Timer // for probeTime
}

func (c *call) providerKey() string { return c.rule.Name() + "/" + c.key }

// streakKeys returns the keys of the streaks that hold the call back. Its own refusals and its
// probe count under the first.
func (c *call) streakKeys() []string {
	if c.isIsolated {
		return []string{c.groupKey, c.providerKey()}
	}
	return []string{c.providerKey()}
}

// streak returns the number of pauses since the last accepted probe, or 0 if that is unknown.
func (c *call) streak(ctx context.Context) (pauses int64) {
	if !c.isEnforced() {
		return 0
	}
	for _, key := range c.streakKeys() {
		if usage, err := c.limiter.Usage(ctx, streakRule, key); err == nil {
			pauses = max(pauses, usage.Limits[0].Used)
		}
	}
	return pauses
}

// startProbe returns nil if another call is the probe, or if a new pause has begun.
func (c *call) startProbe(ctx context.Context, streak int64) *probe {
	keys := c.streakKeys()
	release, d, err := c.limiter.Acquire(ctx, probeRule, keys[0])
	if err != nil || !d.Allowed {
		return nil
	}
	// A's call gets its turn. Then B's probe is refused, and B blocks the key and frees the slot.
	if c.isBlocked(ctx) {
		release()
		return nil
	}
	return &probe{streak: streak, release: release, timer: time.AfterFunc(probeTime, func() {
		c.endStreaks(ctx, keys)
		release()
	})}
}

// isBlocked asks the Limiter whether the call is in a pause.
func (c *call) isBlocked(ctx context.Context) bool {
	if c.isIsolated {
		if d, _ := c.limiter.Peek(ctx, groupRule, c.groupKey, 0); d.Reason == bucket.ByBlock {
			return true
		}
	}
	return c.look(ctx, c.rule, 0).Reason == bucket.ByBlock
}

// finishProbe applies the answer to a probe. Without an answer, the next call becomes the probe.
func (c *call) finishProbe(ctx context.Context, p *probe, a answer) {
	defer p.release()
	isInTime := p.timer.Stop()
	if a.pause > 0 {
		pauses := int64(1)
		if !isInTime { // the timer has ended the streak by mistake
			pauses += p.streak
		}
		c.extendStreak(ctx, streakRule, pauses)
		c.pause(ctx, backOff(a.pause, p.streak))
		c.isolate(ctx)
	} else if isInTime && a.outcome.isAnswered() {
		c.endStreaks(ctx, c.streakKeys())
	}
}

// backOff returns the pause after a refused probe. A short one doubles with each pause in a row.
func backOff(asked time.Duration, streak int64) time.Duration {
	doubled := min(asked, time.Second) << min(streak, streakRule.Capacity())
	return max(asked, min(doubled, defaultMaxPause))
}

// extendStreak counts pauses under streakRule or streakStart, and reports whether it has counted
// any. If that fails, a pause may end without a probe.
func (c *call) extendStreak(ctx context.Context, rule *bucket.Rule, pauses int64) bool {
	ctx, cancel := detach(ctx)
	defer cancel()
	d, _ := c.limiter.TakeAtMost(ctx, rule, c.streakKeys()[0], pauses)
	return d.Receipt.Tokens() > 0
}

// endStreaks lets all calls go on. If that fails, the next call is a probe again.
func (c *call) endStreaks(ctx context.Context, keys []string) {
	ctx, cancel := detach(ctx)
	defer cancel()
	for _, key := range keys {
		_ = c.limiter.Reset(ctx, streakRule, key)
	}
}
