package cluster_test

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// BenchmarkManyRules asks another replica about 100,000 tenants, which have few or many different
// limits.
func BenchmarkManyRules(b *testing.B) {
	const tenants = 100_000
	for _, limits := range []int{1, 300, tenants} {
		b.Run(fmt.Sprint(limits, " limits"), func(b *testing.B) {
			requester := startOnLoopback(b)
			owner := startOnLoopback(b, requester.Status().Address)
			for !slices.ContainsFunc(requester.Status().Members, func(m cluster.Member) bool { return m.Name == owner.Status().Name }) {
				time.Sleep(10 * time.Millisecond)
			}
			time.Sleep(2 * time.Second) // the partitions move

			var rules bucket.Cache
			texts, keys := make([]string, tenants), make([]string, 0, tenants)
			for i := range texts {
				texts[i] = fmt.Sprint(1_000_000+i%limits, "/month calendar")
			}
			anyRule := bucket.MustRule("api", texts[0])
			for i := 0; len(keys) < tenants; i++ {
				if key := fmt.Sprint("tenant ", i); requester.Locate(anyRule, key).Assigned == owner.Status().Name {
					keys = append(keys, key)
				}
			}

			var requests atomic.Int64
			take := func() {
				i := requests.Add(1) % tenants
				rule, err := rules.Rule("api", texts[i])
				if err == nil {
					_, err = requester.Take(b.Context(), rule, keys[i], 1)
				}
				if err != nil {
					b.Error(err)
				}
			}
			var first sync.WaitGroup // the first request of each tenant
			for range 32 {
				first.Go(func() {
					for requests.Load() < tenants {
						take()
					}
				})
			}
			first.Wait()
			b.ReportAllocs()
			b.SetParallelism(16)
			b.ResetTimer()
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					take()
				}
			})
			b.StopTimer()
		})
	}
}

func startOnLoopback(b *testing.B, seeds ...string) *cluster.Node {
	node, err := cluster.Start(b.Context(), cluster.Config{
		Cluster: "bench", Bind: "127.0.0.1:0", Seeds: seeds, Insecure: true, Log: slog.New(slog.DiscardHandler),
	})
	setup.Must(b, err)
	b.Cleanup(func() { _ = node.Close() })
	return node
}
