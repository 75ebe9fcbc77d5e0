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
