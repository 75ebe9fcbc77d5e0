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
	key     string // of its streak: that of all calls, or of a group
	streak  int64  // the pauses in a row before it
	release func()
	timer   *time.Timer // for probeTime
}

// startProbe returns nil if another call is the probe, or if the call is in a pause.
func (c *call) startProbe(ctx context.Context, key string, streak int64) *probe {
	release, d, err := c.limiter.Acquire(ctx, probeRule, key)
	if err != nil || !d.Allowed {
		return nil
	}
	// A's call gets its turn. Then B's probe is refused, and B blocks the key and frees the slot.
	if c.isGroupPaused(ctx) || c.look(ctx, c.rule, 0).Reason == bucket.ByBlock {
		release()
		return nil
	}
	return &probe{key: key, streak: streak, release: release, timer: time.AfterFunc(probeTime, func() {
		c.endStreak(ctx, key)
		release()
	})}
}

// isGroupPaused asks the Limiter. It remembers a pause, so that the group's next calls take no turns
// from the others.
func (c *call) isGroupPaused(ctx context.Context) bool {
	usage, err := c.limiter.Usage(ctx, groupRule, c.groupKey)
	if err != nil || usage.BlockedFor == 0 {
		return false
	}
	c.pauses.add(c.groupKey, time.Now().Add(usage.BlockedFor))
	return true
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
		c.extendStreak(ctx, streakRule, p.key, pauses)
		c.pause(ctx, backOff(a.pause, p.streak))
	} else if isInTime && a.outcome.isAnswered() {
		c.endStreak(ctx, p.key)
	}
}

// backOff returns the pause after a refused probe. A short one doubles with each pause in a row.
func backOff(asked time.Duration, streak int64) time.Duration {
	doubled := min(asked, time.Second) << min(streak, streakRule.Capacity())
	return max(asked, min(doubled, defaultMaxPause))
}

// extendStreak counts pauses under streakRule or streakStart, and reports whether it has counted
// any. If that fails, a pause may end without a probe.
func (c *call) extendStreak(ctx context.Context, rule *bucket.Rule, key string, pauses int64) bool {
	ctx, cancel := detach(ctx)
	defer cancel()
	d, _ := c.limiter.TakeAtMost(ctx, rule, key, pauses)
	return d.Receipt.Tokens() > 0
}

// endStreak lets the calls go on, and also those of the probe's own group. If that fails, the next
// call is a probe again.
func (c *call) endStreak(ctx context.Context, key string) {
	ctx, cancel := detach(ctx)
	defer cancel()
	if key != c.groupKey {
		_ = c.limiter.Reset(ctx, streakRule, c.groupKey)
	}
	_ = c.limiter.Reset(ctx, streakRule, key)
}
