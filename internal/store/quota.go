package store

import (
	"time"

	"github.com/shoal-dev/shoal/internal/limit"
)

// QuotaUsage is the answer to a Quota request. It is packed into fields of a Verdict that otherwise have
// other meanings, so only this file may read or write those fields.
type QuotaUsage struct {
	Period    limit.Period // the current one
	Used      int64        // the tokens that count in Period, if that contains the AsOf of an import
	IsShared  bool         // the key has no room for a bucket of its own; Period and Used mean nothing
	IsUnknown bool         // the answer is UnknownUsage; Period and Used mean nothing
}

// quota answers a Quota request, which is a read if r.Tokens is 0, and otherwise an import. A read stores
// nothing, and neither does an import for another period. Both work while the key is blocked or callers wait
// for it.
func (s *Store) quota(sh *shard, k keyBuckets, r *Request, t limit.Time) Verdict {
	b := &k.limits[0]
	if !b.part.IsQuota() { // a correct replica asks only about calendar limits
		return UnknownUsage()
	}
	if k.isShared {
		return Verdict{Reason: BySharedBucket}
	}
	isImport := r.Tokens > 0
	if isImport {
		b.after = b.before.AsQuota(b.part, r.Tokens, t)
	}
	period, used := b.after.CurrentPeriod(b.part, t)
	if isImport && period.Contains(time.Unix(r.AsOf, 0)) {
		s.writeImport(sh, b, r, t)
	}
	return Verdict{Allowed: true, Remaining: used, Delay: time.Duration(period.Start.Unix()), ResetAfter: time.Duration(period.End.Unix())}
}

// writeImport stores b.after if the import r has raised the usage, or has converted the bucket from another
// algorithm.
func (s *Store) writeImport(sh *shard, b *bucket, r *Request, t limit.Time) {
	isRaised := r.Tokens > b.before.Used(t)
	if isRaised {
		// Both sides of a split may import the same count, so their merge must not add the two up.
		sh.recordDecrease(r.Digest)
	}
	if isRaised || b.isConverted(t) {
		s.writeBucket(sh, b, t)
	}
}

// QuotaUsage unpacks the answer to a Quota.
func (v *Verdict) QuotaUsage() QuotaUsage {
	period := limit.Period{Start: time.Unix(int64(v.Delay), 0).UTC(), End: time.Unix(int64(v.ResetAfter), 0).UTC()}
	return QuotaUsage{Period: period, Used: v.Remaining, IsShared: v.Reason == BySharedBucket, IsUnknown: v.Reason == ByPolicy}
}
