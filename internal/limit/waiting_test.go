package limit

import (
	"testing"
	"time"
)

// Each limit allows 10 tokens in 10 s, and 6 were taken just now.
func TestWaitBehind(t *testing.T) {
	for name, tt := range map[string]struct {
		kind                Kind
		reserved, queued, n int64
		want                time.Duration
	}{
		"a bucket with room for all":         {TokenBucket, 0, 3, 1, 0},
		"a bucket":                           {TokenBucket, 0, 20, 1, 17 * time.Second},
		"a bucket at low priority":           {TokenBucket, 2, 20, 1, 19 * time.Second},
		"more than low priority can have":    {TokenBucket, 2, 0, 9, never},
		"a leaky bucket":                     {LeakyBucket, 0, 3, 1, 9 * time.Second},
		"a leaky bucket at low priority":     {LeakyBucket, 2, 3, 1, 9 * time.Second},
		"a window":                           {FixedWindow, 0, 20, 1, 20 * time.Second},
		"a log":                              {SlidingLog, 0, 20, 1, 20 * time.Second},
		"a log whose last period has a wait": {SlidingLog, 0, 25, 1, 30 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			p, now := newPart(t, Spec{Kind: tt.kind, Count: 10, Per: int64(10 * time.Second), Burst: 10}), at(int64(time.Hour))
			b, _ := Bucket{Part: p}.Take(p, 6, now)
			p.Reserved = tt.reserved
			if got := time.Duration(b.WaitBehind(p, tt.queued, tt.n, now)); got != tt.want {
				t.Errorf("WaitBehind(%d, %d) = %v, want %v", tt.queued, tt.n, got, tt.want)
			}
		})
	}
}
