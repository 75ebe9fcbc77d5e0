//go:build programs

package sidecar

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

const (
	// callersRules denies the second charge of a key. Each call has its own key, so a denial shows that
	// the call was charged twice.
	callersRules = "rules: {api: 1/day}"
	// callInterval is the time between two calls of a caller, whether or not the first has ended.
	callInterval = 200 * time.Millisecond
)

// A caller is a client that calls steadily.
type caller struct {
	name   string
	client *client

	mu    sync.Mutex
	calls []*callRecord // of the latest fault, in the order of their starts
}

type callRecord struct {
	began   time.Time
	outcome atomic.Pointer[outcome] // nil until the call has ended
}

// usesStream makes a call that doesn't exist, for which a stream has its own message.
func (c *client) usesStream() bool {
	return strings.Contains(c.call("/nothing", fields{}).next().Message, "begin the line")
}

// awaitStream waits until a client uses a stream. On a busy machine it can find its first upgrade too slow.
func (c *client) awaitStream() {
	c.t.Helper()
	program.AwaitTrue(c.t, "a stream", c.usesStream)
}

// callDuring lets the callers call during a fault, and waits for the end of those calls. It fails the
// test if one of them is charged twice.
func callDuring(t *testing.T, callers []*caller, fault func()) {
	var calls sync.WaitGroup
	defer calls.Wait()
	over := make(chan struct{})
	defer close(over)
	for _, c := range callers {
		c.calls = nil
		calls.Go(func() {
			time.Sleep(rand.N(callInterval)) // or all callers would call in the same instant
			for tick := time.Tick(callInterval); ; {
				calls.Go(func() { c.call(t) })
				select {
				case <-over:
					return
				case <-tick:
				}
			}
		})
	}
	awaitSuccesses(t, callers, 2)
	fault()
}

func (c *caller) call(t *testing.T) {
	c.mu.Lock()
	record := &callRecord{began: time.Now()}
	c.calls = append(c.calls, record)
	c.mu.Unlock()
	o := c.client.take(fields{"rule": "api", "key": fmt.Sprint(rand.Uint64())}).next()
	record.outcome.Store(&o)
	if o.Kind == "Denied" {
		t.Errorf("%s: a call was charged twice", c.name)
	}
}

// awaitSuccesses waits until each caller has begun n more calls in a row that have succeeded.
func awaitSuccesses(t *testing.T, callers []*caller, n int) {
	t.Helper()
	since := time.Now()
	for _, c := range callers {
		program.AwaitTrue(t, fmt.Sprintf("%d successes in a row of %s", n, c.name), func() bool { return c.longestRun(since) >= n })
	}
}

// longestRun returns the most calls in a row that have begun after a time, and succeeded.
func (c *caller) longestRun(since time.Time) (longest int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	run := 0
	for _, call := range c.calls {
		run++
		if o := call.outcome.Load(); o == nil || o.Kind != "ok" || call.began.Before(since) {
			run = 0
		}
		longest = max(longest, run)
	}
	return longest
}

// failures returns the calls that have failed. Call it after callDuring.
func (c *caller) failures() (failed []*callRecord) {
	for _, call := range c.calls {
		if call.outcome.Load().Kind != "ok" {
			failed = append(failed, call)
		}
	}
	return failed
}

func checkNoFailure(t *testing.T, fault string, callers []*caller) {
	t.Helper()
	for _, c := range callers {
		if failed := c.failures(); len(failed) > 0 {
			t.Errorf("%s, %s: %d calls have failed, the first with %q; want none", fault, c.name, len(failed), failed[0].outcome.Load().Message)
		}
	}
}
