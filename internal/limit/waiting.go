package limit

import (
	"math"
	"time"
)

// This file tells a caller that waits when its turn will come.

// WaitBehind returns the nanoseconds until a request for n tokens can leave under p, if others take the
// queued tokens first. That is a lower bound, because their costs may not fill the windows.
func (b Bucket) WaitBehind(p *Part, queued, n int64, t Time) int64 {
	if p.DelaysRequests() && p.canHold(n) {
		n = p.Spec.Burst - p.Reserved // it leaves when the queue is empty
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
	// A log can't hold the queued tokens. Under a backlog, each of its tokens is taken again when it comes
	// back, so each further Count of them adds a period.
	spec := b.Part.Spec
	periods := max(0, queued-most+spec.Count-1) / spec.Count
	inLastPeriod := b.Part.TimeUntilUsage(b.State, most-queued+periods*spec.Count, t)
	return min(periods, maxRefillNanos/spec.Per)*spec.Per + inLastPeriod
}

// TimeLeftInWindow returns for how many nanoseconds a request can be charged now, and still leave in the
// window that pays for it. That is 0 for a log, and math.MaxInt64 for a limit without windows. b.Part
// must not be nil.
func (b Bucket) TimeLeftInWindow(t Time) int64 {
	if b.Part.RefillsSteadily() {
		return math.MaxInt64
	}
	if b.IsFull(t.Now) && !b.Part.Spec.FollowsWallClock() {
		return 0 // the charge would begin our window now, but the provider's begins when the request arrives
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
