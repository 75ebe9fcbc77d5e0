package inprocess

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// BenchmarkForward is for a profile of cache misses; see docs/scale.md. Asker and owner are two processes,
// so each has its own profile. Each of 256 callers reads 4 KiB of other memory before each request.
func BenchmarkForward(b *testing.B) {
	if seed := os.Getenv("ASKER"); seed != "" {
		startReplica(b, seed)
		_, _ = io.Copy(io.Discard, os.Stdin) // until the asker has finished
		return
	}
	asker := startReplica(b)
	startOwner(b, asker.GossipAddress())
	for deadline := time.Now().Add(time.Minute); !isSettled(asker); time.Sleep(time.Second) {
		if time.Now().After(deadline) {
			b.Fatal("the replicas have not settled")
		}
	}
	rule, other := bucket.MustRule("api", limit), bytes.Repeat([]byte{1}, 8<<20)
	var keys []string
	for i := 0; len(keys) < 10_000; i++ {
		if key := "user-" + strconv.Itoa(i); asker.Owner(rule, key) != asker.Name() {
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

// startOwner runs BenchmarkForward in a second process, until the end of b.
func startOwner(b *testing.B, asker string) {
	owner := exec.Command(os.Args[0], "-test.run=^$", "-test.bench=^BenchmarkForward$", "-test.benchtime=1x")
	owner.Env, owner.Stderr = append(os.Environ(), "ASKER="+asker), os.Stderr
	input, err := owner.StdinPipe()
	if err == nil {
		err = owner.Start()
	}
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		if err := errors.Join(input.Close(), owner.Wait()); err != nil {
			b.Error(err)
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
