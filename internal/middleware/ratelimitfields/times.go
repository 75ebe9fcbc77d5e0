package ratelimitfields

import (
	"math/bits"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/opaque"
)

// This file computes the times in all styles of headers. Each parameter rule must be the result of
// bucket.Limiter.InForce, so that it has the limits that an override or an exception has set.

// RetryAfter returns the time until a denied request can pass. The time is unknown if no time is long
// enough, or if the request waits for a slot.
func RetryAfter(d *bucket.Decision) (wait time.Duration, known bool) {
	return d.RetryAfter, d.RetryAfter != 0 && d.RetryAfter != bucket.Never
}

// UntilReset returns the time for a header such as X-RateLimit-Reset. A client without tokens sleeps
// until then.
//
// Usually that is the time until the limit has all its tokens again. A token bucket collects tokens while the
// client sleeps, but a window's unused tokens expire when the window ends. With a debt of 1 token under
// "1000/month calendar", the next month has 999 tokens, and the limit has all 1000 only after that month. A
// client that slept until then would lose the 999. So under a window, UntilReset returns the time until the
// client can go on, if that time is known.
func UntilReset(rule *bucket.Rule, d *bucket.Decision) (reset time.Duration, known bool) {
	switch d.Limit.Algorithm {
	case bucket.Concurrent: // only a block or a penalty has a known end
		return RetryAfter(d)
	case bucket.FixedWindow, bucket.SlidingWindow:
		if more, known := untilMoreTokens(rule, d); known {
			return more, true
		}
	}
	if d.ResetAfter == bucket.Never {
		return 0, false
	}
	if d.RetryAfter == bucket.Never {
		return d.ResetAfter, d.ResetAfter > 0
	}
	return max(d.ResetAfter, d.RetryAfter), true
}

// hasWait reports whether d.RetryAfter says when the client can go on. That holds for a denial, also one in
// shadow mode. It holds for an admission if package middleware has stored in RetryAfter how long the client's
// next request must wait; see addNextWait there.
func hasWait(d *bucket.Decision) bool { return !d.Allowed || d.WouldDeny || d.RetryAfter > 0 }

// untilMoreTokens returns the time until a denied request can pass or, after an admission, until a
// request under rule can take one more token.
func untilMoreTokens(rule *bucket.Rule, d *bucket.Decision) (more time.Duration, known bool) {
	switch {
	case hasWait(d):
		return RetryAfter(d)
	case d.Limit.Algorithm == bucket.Concurrent, d.ResetAfter == bucket.Never:
		return 0, false
	case d.Limit.Algorithm == bucket.FixedWindow && d.Remaining == 0:
		return untilDebtIsPaid(rule, d), true
	}
	return untilMoreThan(d.Remaining+reserve(rule, d), d), true
}

// untilDebtIsPaid returns the time until an empty fixed window may have tokens again.
//
// Without a debt, the result is ResetAfter. A debt carries over to later windows, and ResetAfter is the end
// of the last such window. The result is then the start of that window, when the tokens that the debt leaves
// become available.
//
// For example, take "100/minute fixed" with 20 s left in the window. With a debt of 1, ResetAfter is 80 s,
// and the result is 20 s. A debt of 100 gives the same numbers, but uses up the whole next window. The result
// is then a window too early, and the client is denied once.
func untilDebtIsPaid(rule *bucket.Rule, d *bucket.Decision) time.Duration {
	lastWindow := d.Limit.Per
	if part := partOf(rule, d); part != nil && d.Limit.Calendar { // months and days vary in length
		period := part.PeriodAt(time.Now().Add(d.ResetAfter - d.Limit.Per/2))
		lastWindow = period.End.Sub(period.Start)
	}
	if d.ResetAfter <= lastWindow {
		return d.ResetAfter
	}
	return d.ResetAfter - lastWindow
}

// reserve returns the tokens of d.Limit that a request of low priority must leave to requests of normal
// priority. It returns 0 unless rule has low priority.
func reserve(rule *bucket.Rule, d *bucket.Decision) int64 {
	if !rule.IsLowPriority() {
		return 0
	}
	if part := partOf(rule, d); part != nil {
		return part.Reserved
	}
	return 0
}

// partOf returns the compiled form of d.Limit. It returns nil if rule lacks that limit, because an
// override has begun or ended since the decision.
func partOf(rule *bucket.Rule, d *bucket.Decision) *limit.Part {
	data := opaque.Rule(rule)
	i := slices.Index(data.Limits, d.Limit)
	if i < 0 {
		return nil
	}
	return &data.Compiled.Parts[i]
}

// untilMoreThan returns the time until the limit has more than the given tokens. Where that can't be
// computed, it returns ResetAfter as an upper bound.
func untilMoreThan(tokens int64, d *bucket.Decision) time.Duration {
	missing := d.Limit.Capacity() - tokens
	if d.Degraded || missing <= 1 || d.Limit.Algorithm != bucket.TokenBucket {
		return d.ResetAfter
	}
	// ResetAfter is the time until all missing tokens are back, and each takes Per/Count. So the first one is
	// back after ResetAfter - (missing-1)·Per/Count.
	hi, lo := bits.Mul64(uint64(missing-1), uint64(d.Limit.Per))
	if hi >= uint64(d.Limit.Count) {
		return d.ResetAfter
	}
	others, _ := bits.Div64(hi, lo, uint64(d.Limit.Count))
	if others >= uint64(d.ResetAfter) { // impossible for a decision under this limit
		return d.ResetAfter
	}
	return d.ResetAfter - time.Duration(others)
}

// TimeLeft returns what remains of the duration d from a decision that was made age ago. A positive duration
// stays positive, because clients divide their remaining tokens by it to get a rate.
func TimeLeft(d, age time.Duration) time.Duration {
	if d == 0 || d == bucket.Never {
		return d
	}
	return max(time.Nanosecond, d-age)
}

// RoundUp returns d in units, rounded up, so that a client waits long enough.
func RoundUp(d, unit time.Duration) int64 {
	n := int64(d / unit)
	if d%unit > 0 {
		n++
	}
	return n
}
