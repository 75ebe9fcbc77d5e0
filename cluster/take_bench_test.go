package cluster

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
)

// BenchmarkLocal is for profiles of decisions on one node. test/bench/breadth compares them with
// other limiters.
func BenchmarkLocal(b *testing.B) {
	n := start(b, Config{})
	ctx := b.Context()
	var oneKey, ownKeys []bucket.Charge
	for i := range 10 {
		rule := bucket.MustRule(fmt.Sprint("rule ", i), "1 per 30 seconds burst 150000000")
		oneKey = append(oneKey, bucket.Charge{Rule: rule, Key: "ann", Tokens: 1})
		ownKeys = append(ownKeys, bucket.Charge{Rule: rule, Key: fmt.Sprint("key ", i), Tokens: 1})
	}
	run := func(name string, call func() error) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if err := call(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
	run("Take", func() error { _, err := n.Take(ctx, oneKey[0].Rule, "ann", 1); return err })
	run("Usage", func() error { _, err := n.Usage(ctx, oneKey[0].Rule, "ann"); return err })
	run("TakeAll/1 rule", func() error { _, err := n.TakeAll(ctx, oneKey[:1]); return err })
	run("TakeAll/10 rules", func() error { _, err := n.TakeAll(ctx, oneKey); return err })
	run("TakeAll/3 keys", func() error { _, err := n.TakeAll(ctx, ownKeys[:3]); return err })
}

// BenchmarkSettle takes an estimate, and settles it, from as many goroutines as -cpu says. The rows
// without Settle show what to subtract.
func BenchmarkSettle(b *testing.B) {
	n := start(b, Config{})
	ctx, rule := b.Context(), bucket.MustRule("api", "1000000000000/day fixed")
	for _, name := range []string{"Take", "Take and Settle"} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			b.RunParallel(func(pb *testing.PB) {
				key, settles := fmt.Sprint(rand.Uint64()), name != "Take"
				for pb.Next() {
					d, err := n.Take(ctx, rule, key, 10)
					if settles {
						_, err = n.Settle(ctx, d.Receipt, 3)
					}
					if err != nil {
						b.Error(err)
					}
				}
			})
		})
	}
}
