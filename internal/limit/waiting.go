package limit

import (
	"math"
	"time"
)

// This file tells a caller that waits when its turn will come.

// WaitBehind returns the nanoseconds until a request for n tokens can go ahead under p, if other
// callers first take queued tokens. The result is a lower bound, because it assumes that they use every
// token of each window. Callers with a cost of 3 use only 9 tokens of a window of 10.
func (b Bucket) WaitBehind(p *Part, queued, n int64, t Time) int64 {
	if p.DelaysRequests() && p.canHold(n) {
		n = p.Spec.Burst - p.Reserved // a request leaves a leaky bucket once all earlier tokens have drained
	}
	return b.WaitForRoom(p, queued, n, t)
}

// WaitForRoom is like WaitBehind, but under a leaky bucket it returns the time until the request can
// enter the queue.
func (b Bucket) WaitForRoom(p *Part, queued, n int64, t Time) int64 {
	if !p.canHold(n) {
		return math.MaxInt64
	}
	b = b.ConvertedTo(p, t)
	most := p.Spec.Burst - p.Reserved - n // the largest usage with which the request passes
	if !b.Part.KeepsLog() {
		return b.Part.TimeUntilUsage(b.Charge(queued, t).State, most, t)
	}
	// A log can't have a debt, so the queued tokens can't be charged to it. But while callers wait,
	// each token is taken again as soon as it comes back, so the log's pattern repeats in each period.
	// Each further Count of queued tokens therefore adds one period to the wait.
	spec := b.Part.Spec
	periods := max(0, queued-most+spec.Count-1) / spec.Count
	inLastPeriod := b.Part.TimeUntilUsage(b.State, most-queued+periods*spec.Count, t)
	return min(periods, maxRefillNanos/spec.Per)*spec.Per + inLastPeriod
}

// TimeLeftInWindow returns the nanoseconds until the current window ends. A request that is charged now
// must go ahead within that time, or it would count in one window and run in the next. The result is 0
// for a sliding log and for a window that hasn't begun, and math.MaxInt64 for a token or leaky bucket.
// b.Part must not be nil.
func (b Bucket) TimeLeftInWindow(t Time) int64 {
	if b.Part.RefillsSteadily() {
		return math.MaxInt64
	}
	if b.IsFull(t.Now) && !b.Part.Spec.FollowsWallClock() {
		// The charge would begin the window now. But if the rule mirrors a provider's limit, the provider's
		// window begins only when the delayed request arrives, and would end later than ours.
		return 0
	}
	switch a := b.Part.Algorithm.(type) {
	case *fixedWindow:
		_, end := a.current(b.State, t)
		return end - t.Now
	case *slidingWindow:
		return a.Per - a.windowsAt(b.State, t).elapsed
	}
	return 0
}

// TimeFor returns the time in which n tokens come back on average, or a year if that is less.
func (s Spec) TimeFor(n int64) time.Duration {
	return time.Duration(min(float64(s.Per)*float64(n)/float64(max(1, s.Count)), float64(365*24*time.Hour)))
}
