package store_test

import (
	"fmt"
	"testing"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
)

// newDigests returns digests that are spread like those of real keys.
func newDigests(n int) []store.Digest {
	digests := make([]store.Digest, n)
	for i := range digests {
		digests[i] = digest(fmt.Sprint("user ", i))
	}
	return digests
}

func BenchmarkDecide(b *testing.B) {
	for name, rule := range map[string]*limit.Rule{
		"token bucket":      newRule(b, 0, tokenBucket(100, second)),
		"two token buckets": newRule(b, 0, tokenBucket(1000, second), tokenBucket(100_000, hour)),
		"fixed window":      newRule(b, 0, specTable["fixed window"]),
		"sliding window":    newRule(b, 0, specTable["sliding window"]),
		"sliding log":       newRule(b, 0, specTable["sliding log"]),
	} {
		for _, keys := range []int{1, 10_000, 1_000_000} {
			b.Run(fmt.Sprintf("%s/%d keys", name, keys), func(b *testing.B) {
				s, digests := newStore(0), newDigests(keys)
				var v store.Verdict
				now, i := int64(0), 0
				b.ReportAllocs()
				for b.Loop() {
					now += 10_000
					s.Decide(&store.Request{Rule: rule, Digest: digests[i], Tokens: 1}, clock.Instant(now), &v)
					i += 7919
					if i >= keys {
						i %= keys
					}
				}
			})
		}
	}
}

// BenchmarkChanges copies 10,000 changed buckets to a standby.
func BenchmarkChanges(b *testing.B) {
	owner, standby, rule := newStore(0), newStore(0), newRule(b, 0, tokenBucket(1e9, day))
	digests := newDigests(10_000)
	var v store.Verdict
	for now := int64(0); b.Loop(); now++ {
		b.StopTimer()
		for _, d := range digests {
			owner.Decide(&store.Request{Rule: rule, Digest: d, Tokens: 1}, clock.Instant(now), &v)
		}
		b.StartTimer()
		copyChanges(b, owner, standby, now)
	}
}
