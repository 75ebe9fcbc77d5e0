package inprocess

import (
	"bytes"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// BenchmarkForward has an asker and an owner in one process, for a profile of cache misses; see
// docs/scale.md. Each of 256 callers reads 4 KiB of other memory before each request.
func BenchmarkForward(b *testing.B) {
	owner := startReplica(b)
	asker := startReplica(b, owner.GossipAddress())
	for deadline := time.Now().Add(time.Minute); !isSettled(asker) || !isSettled(owner); time.Sleep(time.Second) {
		if time.Now().After(deadline) {
			b.Fatal("the replicas have not settled")
		}
	}
	rule, other := bucket.MustRule("api", limit), bytes.Repeat([]byte{1}, 8<<20)
	var keys []string
	for i := 0; len(keys) < 10_000; i++ {
		if key := "user-" + strconv.Itoa(i); asker.Owner(rule, key) == owner.Name() {
			keys = append(keys, key)
		}
	}
	b.SetParallelism(256)
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if bytes.IndexByte(other[rand.IntN(len(other)-4096):][:4096], 0) >= 0 {
				b.Error("the other memory has changed")
			}
			if d, err := asker.Take(b.Context(), rule, keys[rand.IntN(len(keys))], 1); err != nil || d.Degraded {
				b.Errorf("%+v, %v", d, err)
				return
			}
		}
	})
}

func isSettled(n *cluster.Node) bool {
	m := n.Metrics()
	return m.Members == 2 && m.Unreachable == 0 && m.Ownership.Owned < 4096 && m.Ownership.CopyLag == 0
}

// startReplica starts a replica with a deadline that is long enough for a simulated processor.
func startReplica(b *testing.B, seeds ...string) *cluster.Node {
	n, err := cluster.Start(b.Context(), cluster.Config{Bind: "127.0.0.1:0", Seeds: seeds, RequestTimeout: 5 * time.Second})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = n.Close(b.Context()) })
	if err := n.WaitReady(b.Context()); err != nil {
		b.Fatal(err)
	}
	return n
}
