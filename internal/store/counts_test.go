package store_test

import (
	"testing"

	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
)

func TestCounts(t *testing.T) {
	s := store.New(store.Config{})
	var c [2]store.Counts
	rule := newRule(t, 0, limit.Spec{Kind: limit.TokenBucket, Count: 3, Per: 3600e9, Burst: 3})
	for i := range uint64(20) {
		d := store.Digest{Hi: i << 52, Lo: 1}
		if i < 10 {
			s.Own(d.Partition(), 0)
		}
		for j := range 5 {
			s.Decide(&store.Request{Rule: rule, Digest: d, Tokens: 1, Counts: &c[j%2]}, 1, new(store.Verdict))
		}
	}
	if even, odd := s.ReadCounts(&c[0]), s.ReadCounts(&c[1]); even != 20 || odd != 10 {
		t.Errorf("%d and %d, want 20 and 10: only allowed requests in owned partitions count", even, odd)
	}
}
