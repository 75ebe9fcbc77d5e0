package bucket_test

import (
	"testing"

	"github.com/shoal-dev/shoal/bucket"
)

func BenchmarkParseRule(b *testing.B) {
	b.ReportAllocs()
	for b.Loop() {
		bucket.MustRule("tenant", "10/second; 1000/day")
	}
}

func BenchmarkComplete(b *testing.B) {
	rule, d := bucket.MustRule("r", "10/second"), new(bucket.Decision)
	for b.Loop() {
		*d = bucket.Decision{Allowed: true, Remaining: 3}
		rule.Complete(d, 0, rule.Mode())
	}
}
