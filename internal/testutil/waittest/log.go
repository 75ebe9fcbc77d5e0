// Package waittest has both ends of a story of waiting: a [Backlog] of workers that make calls, and a
// [Provider] that receives them. Both record the calls in a [Log].
//
//	provider := &waittest.Provider{Requests: waittest.SlidingLog(10, time.Second)}
//	backlog := waittest.NewBacklog(t).Start(20, func(ctx context.Context, worker int) error {
//		... // wait for a turn, and call the provider
//	})
//	time.Sleep(time.Minute)
//	backlog.Stop()
//	provider.Refused.Len() // calls over the limit
package waittest

import (
	"slices"
	"sync"
	"time"
)

// Call is an entry of a Log.
type Call struct {
	Time   time.Time
	Worker int    // of a Backlog
	Path   string // of an HTTP request to a Provider
}

// Log records calls. It is safe for concurrent use.
type Log struct {
	mu    sync.Mutex
	calls []Call
}

func (l *Log) add(c Call) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c.Time = time.Now()
	l.calls = append(l.calls, c)
}

// Calls returns the calls so far, oldest first.
func (l *Log) Calls() []Call {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clip(l.calls)
}

// Len returns the number of calls so far.
func (l *Log) Len() int { return len(l.Calls()) }

// MostWithin returns the most calls of which the first and the last are less than a span apart.
func (l *Log) MostWithin(span time.Duration) (most int) {
	calls, first := l.Calls(), 0
	for i, c := range calls {
		for c.Time.Sub(calls[first].Time) >= span {
			first++
		}
		most = max(most, i-first+1)
	}
	return most
}

// LongestPause returns the longest time from one call to the next.
func (l *Log) LongestPause() (pause time.Duration) {
	calls := l.Calls()
	for i := 1; i < len(calls); i++ {
		pause = max(pause, calls[i].Time.Sub(calls[i-1].Time))
	}
	return pause
}
