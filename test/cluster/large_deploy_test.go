//go:build long && !race

package cluster_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

var deployReplicas = flag.Int("deploy-replicas", 12, "the `number` of replicas in TestLargeDeploy")

// All replicas are replaced under load, as by Kubernetes with a surge of 25 %. The figures for
// memory are right if no other test runs.
func TestLargeDeploy(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		n, empty := *deployReplicas, liveMemory()
		s.Start(n)
		s.Settle()
		s.Logf("each replica has %d KiB of heap and stacks, and %d goroutines", (liveMemory()-empty)/n>>10, runtime.NumGoroutine()/n)

		quota := bucket.MustRule("quota", "1000/year fixed")
		served := make([]atomic.Int64, 3000) // by key
		deploying, stop := context.WithCancel(s.Context())
		var load sync.WaitGroup
		load.Go(func() {
			for i := 0; deploying.Err() == nil; i++ {
				ready, key := s.Ready(), i%len(served)
				load.Go(func() {
					if d := ready[i%len(ready)].MustTake(quota, fmt.Sprint(key), 1); !d.Allowed || d.Degraded {
						s.Errorf("request %d: Take() = %+v, want allowed by the owner", i, d)
					}
					served[key].Add(1)
				})
				time.Sleep(4 * time.Millisecond)
			}
		})
		began := time.Now()
		waits := replaceWithSurge(s, n/4)
		stop()
		load.Wait()
		s.Logf("the deploy took %v; ready after %v in the median, and %v at most", time.Since(began), waits[n/2], waits[n-1])
		if waits[n-1] > 15*time.Second {
			s.Error("a replica got ready too late")
		}

		s.Settle()
		for key := range served {
			if used, want := 1000-s.Replicas[0].Left(quota, fmt.Sprint(key)), served[key].Load(); used != want {
				s.Errorf("key %d is charged %d tokens for %d requests", key, used, want)
			}
		}
	})
}

// replaceWithSurge ends an old replica whenever a new one is ready. It returns the sorted times
// that the new ones took to get ready.
func replaceWithSurge(s *sim.Cluster, surge int) []time.Duration {
	const preStop = 5 * time.Second
	old, random := slices.Clone(s.Replicas), rand.New(rand.NewPCG(1, 1))
	waits, starting := make([]time.Duration, len(old)), make(chan struct{}, surge)
	var pods sync.WaitGroup
	for i, r := range old {
		starting <- struct{}{}
		containerStart := 2*time.Second + time.Duration(random.Int64N(int64(6*time.Second)))
		pods.Go(func() {
			time.Sleep(containerStart)
			began, next := time.Now(), s.Start(1)[0]
			if err := next.WaitReady(s.Context()); err != nil {
				s.Error(err)
			}
			waits[i] = time.Since(began)
			<-starting
			s.Remove(r)
			time.Sleep(preStop)
			s.Leave(r)
		})
	}
	pods.Wait()
	slices.Sort(waits)
	return waits
}

func liveMemory() int {
	runtime.GC()
	runtime.GC() // empties the pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc + m.StackInuse)
}
