package stress_test

import (
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// A watchdog ends the process if a call hangs. Nothing else can: a goroutine that spins under a
// lock stops simulated time, and Close would wait for it too.
type watchdog struct {
	begun   atomic.Int64 // the number of the latest call
	running sync.Map     // the numbers of the calls that have not returned
}

// startWatchdog starts a watchdog for the rest of the test. Call it outside of simulated time.
func startWatchdog(t *testing.T) *watchdog {
	w, stopped := new(watchdog), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			due := w.begun.Load()
			select {
			case <-t.Context().Done():
				return
			case <-time.After(patience):
			}
			for number := range w.running.Range {
				if number.(int64) <= due {
					debug.SetTraceback("all")
					panic(fmt.Sprintf("%s: call %d has not returned within %v", t.Name(), number, patience))
				}
			}
		}
	}()
	t.Cleanup(func() { <-stopped })
	return w
}

// watch makes a call that must return.
func (w *watchdog) watch(call func()) {
	number := w.begun.Add(1)
	w.running.Store(number, nil)
	defer w.running.Delete(number)
	call()
}
