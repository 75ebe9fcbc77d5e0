package lag

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// synctest fails if a caller or the gate's goroutine is left waiting.
func TestGateReleasesEveryCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := Gate{Monitor: new(Monitor)}
		g.Monitor.Record(time.Second)
		var callers sync.WaitGroup
		for i := range 5000 {
			callers.Go(func() {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				hangsUp := i%3 == 0
				if hangsUp {
					go cancel()
				}
				if err := g.Wait(ctx); err != nil && !hangsUp {
					t.Error(err)
				}
			})
		}
		callers.Wait()
	})
}

// BenchmarkGate shows what a gate does for the scheduling delay, and what it costs 300 callers,
// even if other work starves the process. Run it with -benchtime 1500x.
func BenchmarkGate(b *testing.B) {
	for _, bb := range []struct {
		name      string
		handler   time.Duration
		otherWork int // goroutines for each processor
		hasGate   bool
	}{
		{"handlers/no gate", 8 * time.Millisecond, 0, false},
		{"handlers/gate", 8 * time.Millisecond, 0, true},
		{"other work/no gate", 0, 30, false},
		{"other work/gate", 0, 30, true},
	} {
		b.Run(bb.name, func(b *testing.B) {
			g := Gate{Monitor: new(Monitor)}
			g.Monitor.Record(time.Second)
			var done atomic.Int64
			var all sync.WaitGroup
			repeat := func(goroutines int, f func()) {
				for range goroutines {
					all.Go(func() {
						for done.Load() < int64(b.N) {
							f()
							g.Monitor.Yield()
						}
					})
				}
			}
			turns := 0
			repeat(1, func() { turns++ })
			repeat(bb.otherWork*runtime.GOMAXPROCS(0), func() { spin(8 * time.Millisecond) })
			repeat(300, func() {
				if bb.hasGate && !g.IsOpen() {
					_ = g.Wait(b.Context())
				}
				if done.Add(1) <= int64(b.N) {
					spin(bb.handler)
				}
			})
			all.Wait()
			b.ReportMetric(float64(b.Elapsed().Milliseconds())/float64(max(turns, 1)), "ms/turn")
		})
	}
}

func spin(d time.Duration) {
	for began := time.Now(); time.Since(began) < d; {
	}
}
