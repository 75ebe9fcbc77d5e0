package ratelimitfields

import (
	"strconv"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// A pushback tells a gRPC client how long to wait before a retry, and replaces the client's own backoff (gRFC
// A6). It serves the client better than that backoff only for waits from minPushback to maxPushback.
const (
	// For a shorter wait, the client keeps its backoff. Suppose that 100 parallel calls are denied, and each
	// gets a pushback of 10 ms. They would retry together for one token, and most would use up their attempts
	// within 50 ms.
	minPushback = time.Second
	// For a longer wait, the call fails at once. Otherwise a call without a deadline would hang for weeks
	// under a used-up monthly quota, even if an operator raised the quota.
	maxPushback = time.Minute
)

// noRetry is the pushback that makes a call fail at once.
const noRetry = "-1"

// Pushback returns the value of grpc-retry-pushback-ms for a denial, and false if the client should
// use its own backoff. deadline is that of the call, or zero if it has none or is unknown.
func Pushback(d *bucket.Decision, deadline time.Time) (value string, ok bool) {
	if d.RetryAfter == bucket.Never {
		return noRetry, true
	}
	wait, known := RetryAfter(d)
	if !known || wait < minPushback {
		return "", false
	}
	outlastsDeadline := !deadline.IsZero() && time.Until(deadline) < wait
	if wait > maxPushback || outlastsDeadline {
		return noRetry, true
	}
	return strconv.FormatInt(RoundUp(wait, time.Millisecond), 10), true
}
