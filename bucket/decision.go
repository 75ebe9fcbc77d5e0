package bucket

import (
	"math"
	"slices"
	"time"
)

// Never is the RetryAfter of a request that can't pass after any time: the cost exceeds the
// capacity of a limit, less what LowPriority leaves to others, or the Count of a limit is 0.
const Never = time.Duration(math.MaxInt64)

// Decision is the answer to one request.
type Decision struct {
	// Allowed means: go on with the request. All limits of the rule were charged. A denied
	// request charges no limit. A denial by a limit takes 1 token from each penalty of the rule.
	Allowed bool
	// Degraded means: the owner of the key took no part. The standby decided by its copy, or the
	// FailurePolicy of the rule decided.
	Degraded bool
	// BySlack means: this replica admitted the request by the slack of the rule, without asking
	// the owner. It doesn't know the state of the key, so Remaining and ResetAfter are 0 and mean
	// nothing, and Limit is the limit with the smallest capacity. See WithSlack.
	BySlack bool
	// Skipped means: TakeAll didn't ask about this key, because another one has denied the request.
	// Allowed is true, nothing was charged, and the other fields mean nothing. See Decisions.
	Skipped bool
	// WouldDeny means: the rule is in the mode Shadow, and in the mode Enforce the request would
	// be denied. Limit, Remaining and RetryAfter describe the denial.
	WouldDeny bool
	// Reason says why the request was denied, or would be denied in the mode Enforce.
	Reason Reason
	// Path says who decided, for logs and traces.
	Path Path
	// Limit is the limit or penalty with the longest RetryAfter, if the request was denied.
	// Otherwise Limit is the limit nearest to a denial.
	Limit Limit
	// Remaining is the number of whole tokens left in Limit.
	Remaining int64
	// RetryAfter is the time until the same request can pass, if no other request takes the
	// tokens, and no override begins or ends. Unless Degraded, the time is exact: one nanosecond
	// earlier, the request is denied again. Under an override that blocks the key, it is the rest
	// of the block. Under one that lowers a limit, it is at most the rest of the override. For an
	// allowed request RetryAfter is 0, unless WouldDeny. See also Never.
	RetryAfter time.Duration
	// ResetAfter is the time until Limit has all its tokens again.
	ResetAfter time.Duration
	// Delay is the time that the caller must still wait, for its turn in the queue of a
	// LeakyBucket. With all other algorithms Delay is 0, and so it is after Limiter.Wait, which has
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
	Tokens int64 // at least 0
}

// Decisions is the result of Limiter.TakeAll: one Decision for each Charge, in the same order.
//
// Call [Decisions.Allowed] to learn whether the request may go on. A single element can't tell: its
// Allowed field only says that this key didn't deny the request.
type Decisions []Decision

// Allowed reports whether the request may go on, which it may if no key denied it. All charges were
// made then, and otherwise none. A request without charges is allowed.
func (ds Decisions) Allowed() bool {
	return !slices.ContainsFunc(ds, func(d Decision) bool { return !d.Allowed })
}

// RetryAfter returns the longest RetryAfter of the keys that denied the request, which may be
// [Never]. It is 0 for an allowed request. A key that was Skipped may still deny the retry.
func (ds Decisions) RetryAfter() time.Duration {
	var longest time.Duration
	for _, d := range ds {
		if !d.Allowed { // a rule in the mode Shadow has a RetryAfter too, but makes nobody wait
			longest = max(longest, d.RetryAfter)
		}
	}
	return longest
}
