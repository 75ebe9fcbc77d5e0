package store

import (
	"time"

	"github.com/shoal-dev/shoal/internal/limit"
)

// Usage is the answer to an Inspect: the state of a key under one limit or penalty.
type Usage struct {
	Used       int64 // used tokens, including the debt
	Debt       int64
	ResetAfter time.Duration // time until the bucket is full
	Blocked    time.Duration // time until the key's block ends
	IsShared   bool          // the values come from a shared bucket
	Degraded   bool          // the values come from a copy, not from the owner
	IsUnknown  bool          // the usage is unknown, and all other fields are zero
}

// InspectRequest returns the request for the Usage of rule.Parts[part]. An Inspect reuses fields of
// Request and Verdict with other meanings, which only this file knows.
func InspectRequest(rule *limit.Rule, d Digest, part int) Request {
	return Request{Op: Inspect, Rule: rule, Digest: d, Tokens: int64(part)}
}

// usage returns the state of the bucket that an Inspect asks for, as the next request would find
// it.
func (k keyBuckets) usage(r *Request, blocked time.Duration, t limit.Time) Usage {
	b := k.at(int(min(r.Tokens, int64(len(k.limits)+len(k.penalties)-1))))
	current := b.before.ConvertedTo(b.part, t)
	if denied, wait := b.before.Take(b.part, 1, t); wait > 0 {
		// Report the bucket as a denial would leave it, which may be under a former limit.
		current = denied
	}
	_, reset := current.Remaining(b.part, t)
	return Usage{Used: current.Used(t), Debt: current.Debt(t), ResetAfter: time.Duration(reset), Blocked: blocked, IsShared: isShared(b.id)}
}

// verdict packs the usage into a Verdict, so that it travels like every other answer.
func (u Usage) verdict() Verdict {
	v := Verdict{Allowed: true, Remaining: u.Used, Charged: -u.Debt, ResetAfter: u.ResetAfter, Delay: u.Blocked}
	if u.IsShared {
		v.Reason = BySharedBucket
	}
	return v
}

// UnknownUsage returns the answer to an Inspect from a replica that doesn't know the usage.
func UnknownUsage() Verdict { return Verdict{Allowed: true, Reason: ByPolicy} }

// Usage unpacks the answer to an Inspect.
func (v *Verdict) Usage() Usage {
	if v.Reason == ByPolicy {
		return Usage{IsUnknown: true}
	}
	return Usage{Used: v.Remaining, Debt: -v.Charged, ResetAfter: v.ResetAfter, Blocked: v.Delay, IsShared: v.Reason == BySharedBucket, Degraded: v.Degraded}
}
