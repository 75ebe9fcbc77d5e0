package bucket

import (
	"math"
	"slices"
	"time"
)

// Never is the RetryAfter of a request that can never pass: the cost exceeds the capacity of a
// limit, minus what LowPriority reserves for other requests, or the Count of a limit is 0.
const Never = time.Duration(math.MaxInt64)

// Decision is the answer to one request.
type Decision struct {
	// Allowed reports whether the request may proceed. If so, all limits of the rule were charged.
	// A denied request charges no limit. A denial by a limit takes 1 token from each penalty of the
	// rule. Under a LeakyBucket, an allowed request must first sleep for Delay.
	Allowed bool
	// Degraded reports whether the decision was made without the key's owner. Either the standby
	// decided from its copy, or the FailurePolicy of the rule decided.
	Degraded bool
	// BySlack reports whether this replica admitted the request from the rule's slack, without
	// asking the owner. In that case it doesn't know the state of the key, so Remaining and
	// ResetAfter are 0 and are meaningless, and Limit is the limit with the smallest capacity. See
	// WithSlack.
	BySlack bool
	// Skipped reports whether TakeAll skipped this key because another key had denied the request.
	// If so, Allowed is true, nothing was charged, and the other fields are meaningless. See
	// Decisions.
	Skipped bool
	// WouldDeny reports whether the rule is in Shadow mode, and in Enforce mode the request would
	// be denied. If so, Limit, Remaining and RetryAfter describe the denial.
	WouldDeny bool
	// Reason says why the request was denied, or would be denied in Enforce mode.
	Reason Reason
	// Path says who decided, for logs and traces.
	Path Path
	// Limit is the limit or penalty with the longest RetryAfter, if the request was denied.
	// Otherwise it is the limit with the fewest tokens Remaining, and in a tie the one that is reset later.
	Limit Limit
	// Remaining is the number of whole tokens that such a request can still take from Limit, at least 0.
	// Unlike LimitUsage.Remaining, it excludes the reserve: the tokens that a rule with LowPriority leaves
	// to other requests. Under a rate limit, Remaining is also 0 if BySlack is set or the failure policy
	// Allow has admitted the request, and then means unknown.
	Remaining int64
	// RetryAfter is the time until the same request can pass, if no other request takes the tokens, and
	// no override begins or ends. Unless Degraded, the time is exact: one nanosecond earlier, the
	// request is denied again. Under an override that blocks the key, RetryAfter is the time until the
	// block ends. Under an override that lowers a limit, it is at most the time until the override
	// ends. For an allowed request RetryAfter is 0, unless WouldDeny. See also Never.
	RetryAfter time.Duration
	// ResetAfter is the time until Limit has all its tokens again.
	ResetAfter time.Duration
	// Delay is the time that the caller must still wait, for its turn in the queue of a
	// LeakyBucket. With all other algorithms Delay is 0, as it is after Limiter.Wait, which has
	// waited already.
	Delay time.Duration
	// Receipt is the argument for Limiter.Settle and Limiter.Refund. It is zero after a denial and
	// after Peek.
	Receipt Receipt
}

// Charge is an element of the list for Limiter.TakeAll, which charges several keys
// together or none.
type Charge struct {
	Rule   *Rule
	Key    string
	Tokens int64 // at least 1, and usually 1
}

// Decisions is the result of Limiter.TakeAll: one Decision for each Charge, in the same order.
//
// Call [Decisions.Allowed] to learn whether the request may proceed. A single element can't tell:
// its Allowed field only says that this key didn't deny the request.
type Decisions []Decision

// Allowed reports whether the request may proceed, that is, whether no key denied it. If so, all
// charges were made; otherwise none were. A request without charges is allowed.
func (ds Decisions) Allowed() bool {
	return !slices.ContainsFunc(ds, func(d Decision) bool { return !d.Allowed })
}

// RetryAfter returns the longest RetryAfter of the keys that denied the request, which may be
// [Never]. It is 0 for an allowed request. A key that was Skipped may still deny the retry.
func (ds Decisions) RetryAfter() time.Duration {
	var longest time.Duration
	for _, d := range ds {
		if !d.Allowed { // ignore the RetryAfter of rules in Shadow mode, which delay nobody
			longest = max(longest, d.RetryAfter)
		}
	}
	return longest
}
