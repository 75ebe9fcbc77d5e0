package ring

import (
	"fmt"
	"testing"
)

func BenchmarkOwnerIndex(b *testing.B) {
	table := mustNew(b, series("api-%d", 10)...)
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		var hi uint64
		var sum int
		for pb.Next() {
			hi += 0x9e37_79b9_7f4a_7c15 // the golden ratio: visits all partitions
			sum += table.OwnerIndex(partitionOf(hi))
		}
		if sum < 0 { // never, but the compiler must not drop the sum
			b.Errorf("sum of OwnerIndex() = %d, want >= 0", sum)
		}
	})
}

func BenchmarkNew(b *testing.B) {
	for _, n := range []int{3, 10, 100, 300} {
		names := series("api-%d", n)
		b.Run(fmt.Sprintf("members=%d", n), func(b *testing.B) {
			for b.Loop() {
				mustNew(b, names...)
			}
		})
	}
}

// BenchmarkChange lets one member join and leave in turn. Each table has all its standbys.
func BenchmarkChange(b *testing.B) {
	for _, n := range []int{3, 10, 100, 300} {
		b.Run(fmt.Sprintf("members=%d", n), func(b *testing.B) {
			names, builder := series("api-%d", n+1), new(Builder)
			build := func(size int) {
				if _, err := builder.Build(names[:size], nil); err != nil {
					b.Fatal(err)
				}
			}
			build(n + 1)
			for i := 0; b.Loop(); i++ {
				build(n + i%2)
			}
		})
	}
}
