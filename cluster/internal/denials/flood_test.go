package denials

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
)

// A second after a denial, 1000 requests arrive at once. The bucket has room for 100 tokens.
func TestProbeGrowsWithTheRate(t *testing.T) {
	r := store.Request{Rule: &limit.Rule{Parts: []limit.Part{{Spec: limit.Spec{Burst: 100}}}}, Tokens: 1}
	for perToken, want := range map[time.Duration]int{time.Hour: 4, 100 * time.Millisecond: 24, time.Millisecond: 1000} {
		var c Cache
		c.Observe(&r, &store.Verdict{RetryAfter: perToken, ResetAfter: 100 * perToken}, ms, ms, 0)
		asking, now := 0, ms+clock.Instant(time.Second)
		for range 1000 {
			if _, wait := c.tryJoin(&r, now, now); wait == nil {
				asking++
			}
		}
		if asking != want {
			t.Errorf("a token every %v: %d requests ask at once, want %d", perToken, asking, want)
		}
	}
}
