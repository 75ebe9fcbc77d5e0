package outgoing

import (
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// A refusal doesn't say whom it concerns. Suppose that one user keeps posting to a channel whose
// own limit is used up. Each 429 would pause all calls, although the provider accepts the others.
// So a group of calls that has caused a pause is isolated for an hour, like behind a bulkhead: its
// further refusals pause only that group. If the provider does refuse everybody, the next call of
// another group finds that out, and pauses all.
var (
	// groupRule has a token in use while a group is isolated. A block of it is the group's pause.
	groupRule = bucket.MustRule("outgoing groups", "1/hour; policy deny")
	// isolationRule bounds the isolated groups of a key. A provider that is asked too much refuses
	// one group after the other, and each would then need a refusal of its own in every pause.
	isolationRule = bucket.MustRule("outgoing isolations", "5/hour; policy deny")
)

// groupKeyOf returns the key of a group under groupRule. The group is hashed, because a URL can be
// long or secret.
func groupKeyOf(rule *bucket.Rule, key, group string) string {
	sum := sha256.Sum256([]byte(group))
	return fmt.Sprintf("%s/%s/%x", rule.Name(), key, sum[:8])
}

// lookUpGroup finds out whether the call's group is isolated, and until when it is paused. After an
// error the group isn't isolated.
func (c *call) lookUpGroup(ctx context.Context) {
	c.isIsolated = false
	if !c.isEnforced() {
		return
	}
	usage, err := c.limiter.Usage(ctx, groupRule, c.groupKey)
	if err != nil {
		return
	}
	c.isIsolated = usage.Limits[0].Used > 0
	if usage.BlockedFor > 0 {
		c.pauseEnd = time.Now().Add(usage.BlockedFor)
	}
}

// isolate isolates the group of a call that has caused a pause, unless nothing suggests that other
// groups fare better.
func (c *call) isolate(ctx context.Context) {
	served := c.lastServed.Load()
	hasServedOthers := served != nil && *served != c.groupKey
	if c.isIsolated || !hasServedOthers {
		return
	}
	ctx, cancel := detach(ctx)
	defer cancel()
	_, _ = c.limiter.TakeAll(ctx, []bucket.Charge{ // if that fails, the next refusal tries again
		{Rule: groupRule, Key: c.groupKey, Tokens: 1},
		{Rule: isolationRule, Key: c.providerKey(), Tokens: 1},
	})
}
