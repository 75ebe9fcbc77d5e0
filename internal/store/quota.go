package store

import (
	"time"

	"github.com/shoal-dev/shoal/internal/limit"
)

// QuotaUsage is the answer to a Quota. It travels in fields of a Verdict that have other meanings,
// which only this file knows.
type QuotaUsage struct {
	Period    limit.Period // the current one
	Used      int64        // the tokens that count in Period, if that contains the AsOf of an import
	IsShared  bool         // the key has no room for a bucket of its own; Period and Used mean nothing
	IsUnknown bool         // the answer is UnknownUsage; Period and Used mean nothing
}

// quota answers a Quota. A block or a line doesn't concern it.
func (s *Store) quota(sh *shard, k keyBuckets, r *Request, t limit.Time) Verdict {
	b := &k.limits[0]
	if !b.part.IsQuota() { // only a faulty replica asks that
		return UnknownUsage()
	}
	if k.isShared {
		return Verdict{Reason: BySharedBucket}
	}
	b.after = b.before.AsQuota(b.part, r.Tokens, t)
	period, used := b.after.CurrentPeriod(t)
	switch isRaised := r.Tokens > b.before.Used(t); {
	case !isRaised:
		// Store a bucket that had another algorithm, as a request would. Otherwise the tokens of an
		// idle key could outlast this period, and be reported again in the next one.
		b.isDirty = b.isConverted(t)
	case period.Contains(time.Unix(r.AsOf, 0)):
		b.isDirty = true
		// Both sides of a split may import the count, and their merge must not add it up.
		sh.recordDecrease(r.Digest)
	}
	s.write(sh, k, t)
	return Verdict{Allowed: true, Remaining: used, Delay: time.Duration(period.Start.Unix()), ResetAfter: time.Duration(period.End.Unix())}
}

// QuotaUsage unpacks the answer to a Quota.
func (v *Verdict) QuotaUsage() QuotaUsage {
	period := limit.Period{Start: time.Unix(int64(v.Delay), 0).UTC(), End: time.Unix(int64(v.ResetAfter), 0).UTC()}
	return QuotaUsage{Period: period, Used: v.Remaining, IsShared: v.Reason == BySharedBucket, IsUnknown: v.Reason == ByPolicy}
}
