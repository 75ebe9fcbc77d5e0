package inprocess

import (
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// BenchmarkTake measures one decision for one of 1, 10⁴ or 10⁶ known keys. The order of the keys
// is random, and differs from the order of their first requests. Otherwise a limiter with one
// object per key would read its memory in sequence, which is unusually fast.
func BenchmarkTake(b *testing.B) {
	for _, keys := range []int{1, 10_000, 1_000_000} {
		b.Run("keys="+strconv.Itoa(keys), func(b *testing.B) {
			names := make([]string, keys)
			for i := range names {
				names[i] = "user-" + strconv.Itoa(i)
			}
			shuffled := slices.Clone(names)
			rand.New(rand.NewPCG(1, 2)).Shuffle(keys, func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
			for _, s := range systems() {
				b.Run(s.name, func(b *testing.B) { measure(b, s.open(b), names, shuffled) })
			}
		})
	}
}

// measure decides one request for each of the names, and then measures requests for the shuffled
// names. "B/key" is the memory of the limiter after the first requests, divided by the number of
// keys.
func measure(b *testing.B, open func() take, names, shuffled []string) {
	memory := liveMemory()
	first := open()
	for _, name := range names {
		if !first(name) {
			b.Fatalf("take(%q) = false, want true", name)
		}
	}
	memory = liveMemory() - memory
	var worker atomic.Int64
	b.ReportAllocs()
	b.ResetTimer()
	began := cpuTime()
	b.RunParallel(func(pb *testing.PB) {
		take, i, denied := open(), int(worker.Add(1))*7919%len(shuffled), 0
		for pb.Next() {
			if !take(shuffled[i]) {
				denied++
			}
			i++
			if i == len(shuffled) {
				i = 0
			}
		}
		if denied > 0 {
			b.Errorf("%d requests were denied, want 0", denied)
		}
	})
	b.ReportMetric(float64(cpuTime()-began)/float64(b.N), "cpu-ns/op")
	b.ReportMetric(float64(memory)/float64(len(names)), "B/key")
}

// liveMemory returns the memory of the process after a garbage collection, in bytes.
func liveMemory() int64 {
	runtime.GC()
	runtime.GC() // empties the pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc + m.StackInuse)
}

// cpuTime returns the time that this process has used on all cores. On a busy machine CPU time
// says more than elapsed time.
func cpuTime() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// A measurement of a system that denies requests would be worthless.
func TestEverySystemAllows(t *testing.T) {
	for _, s := range systems() {
		if r := testing.Benchmark(func(b *testing.B) {
			take := s.open(b)()
			for i := range 100 {
				if !take(strconv.Itoa(i % 7)) {
					b.Fatalf("take(%d) = false, want true", i%7)
				}
			}
		}); r.N == 0 {
			t.Errorf("%s denies a request below a burst of %d", s.name, burst)
		}
	}
}
