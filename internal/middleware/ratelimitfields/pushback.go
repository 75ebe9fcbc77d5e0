package ratelimitfields

import (
	"strconv"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// A pushback replaces the backoff of a gRPC client (gRFC A6). It does better than that backoff only
// for waits from minPushback to maxPushback.
const (
	// A hundred parallel calls are denied, and all learn that the next token comes in 10 ms. With that
	// pushback they would retry together, and most would use up their attempts within 50 ms.
	minPushback = time.Second
	// A call without a deadline meets a used-up monthly quota. With that pushback it would hang for
	// weeks, even if an operator raised the quota.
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
