package cluster

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

func TestCompleteFollowsTheMode(t *testing.T) {
	const text = "5/hour leaky; 2/day; penalty 3/day fixed"
	rule := bucket.MustRule("r", text)
	limits, penalty := rule.Limits(), rule.Penalties()[0]
	for name, c := range map[string]struct {
		mode       bucket.Mode
		index      int
		made, want bucket.Decision
	}{
		"an allowed request": {bucket.Enforce, 0,
			bucket.Decision{Allowed: true, Remaining: 3, Delay: time.Second},
			bucket.Decision{Allowed: true, Remaining: 3, Delay: time.Second, Limit: limits[0]}},
		"a denial by a penalty": {bucket.Enforce, 2,
			bucket.Decision{RetryAfter: time.Hour, ResetAfter: time.Hour, Degraded: true},
			bucket.Decision{RetryAfter: time.Hour, ResetAfter: time.Hour, Degraded: true, Limit: penalty}},
		"a denial in the shadow": {bucket.Shadow, 1,
			bucket.Decision{RetryAfter: time.Hour},
			bucket.Decision{RetryAfter: time.Hour, Allowed: true, WouldDeny: true, Limit: limits[1]}},
		"an allowed request in the shadow waits for nothing": {bucket.Shadow, 0,
			bucket.Decision{Allowed: true, Delay: time.Second},
			bucket.Decision{Allowed: true, Limit: limits[0]}},
		"a rule that is off": {bucket.Off, 0,
			bucket.Decision{RetryAfter: time.Hour},
			bucket.Decision{Allowed: true, Remaining: 2, Limit: limits[1]}},
	} {
		d := c.made
		setLimitAndMode(&d, bucket.MustRule("r", text, bucket.WithMode(c.mode)).LowPriority(50), c.index)
		if d != c.want {
			t.Errorf("%s: completed decision:\ngot  %+v\nwant %+v", name, d, c.want)
		}
	}
}

func TestRemainingExcludesTheReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, ctx, usual := start(t, Config{}), t.Context(), bucket.MustRule("api", "1000/hour; 100/day")
		low := usual.LowPriority(20)
		taken, _ := n.Take(ctx, low, "a", 1)
		settled, _ := n.Settle(ctx, taken.Receipt, 10)
		denied, _ := n.Take(ctx, low, "a", 71)
		ofOthers, _ := n.Take(ctx, usual, "a", 80)
		inReserve, _ := n.Peek(ctx, low, "a", 1)
		got := []int64{taken.Remaining, settled.Remaining, denied.Remaining, ofOthers.Remaining, inReserve.Remaining}
		if want := []int64{79, 70, 70, 10, 0}; !slices.Equal(got, want) {
			t.Errorf("Remaining = %v, want %v", got, want)
		}
	})
}
