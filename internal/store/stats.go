package store

import (
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/limit"
)

// counts holds a shard's counters for Stats.
type counts struct{ overflows, debtTokens, forgivenTokens, lostBuckets, waiting int64 }

// countDebt adds the new debt of a charge to the shard's counters. With several limits, it uses the
// largest increase.
func (sh *shard) countDebt(limits []bucket, t limit.Time) {
	most := int64(0)
	for i := range limits {
		b := &limits[i]
		most = max(most, b.after.Debt(t)-b.before.Debt(t))
	}
	sh.counts.debtTokens += most
}

// countOverflow counts an operation on a key that lacks memory. A Take or a Settle always counts. A Peek
// counts only if a shared bucket denies it. After an allowed Peek, the request is counted when it is
// charged.
func (sh *shard) countOverflow(op Op, reason Reason) {
	isCharge := op == Take || op == Settle
	if isCharge || reason == BySharedBucket {
		sh.counts.overflows++
	}
}

// Stats describes the memory of a Store, and the effects of a lack of memory.
type Stats struct {
	Buckets  int   // stored buckets, including full ones that await the next sweep
	Shared   int   // how many of Buckets are shared; they remain after the memory has room again
	Bytes    int   // memory of the buckets, their limits, receipts, wait queues, retired copies and Tallies
	MaxBytes int   // Config.MaxBytes
	Waiting  int64 // callers with a place in a wait queue
	Overflow int64 // requests that were decided by shared buckets, or whose log had no room to grow
	Owed     int64 // tokens that were charged although the bucket lacked them
	Forgiven int64 // tokens admitted without the owner that ChargeLate waived
	// Lost counts the received buckets that were dropped for lack of memory. If their sender
	// crashes, their usage is forgotten.
	Lost int64
}

// Stats returns the current statistics. It locks each of 256 shards for some nanoseconds.
func (s *Store) Stats() Stats {
	stats := Stats{MaxBytes: s.maxBytes, Bytes: s.bytes()}
	for i := range s.shards {
		sh := &s.shards[i]
		sh.mu.Lock()
		stats.Buckets += int(sh.used)
		stats.Shared += sh.sharedCount
		stats.Waiting += sh.counts.waiting
		stats.Overflow += sh.counts.overflows
		stats.Owed += sh.counts.debtTokens
		stats.Forgiven += sh.counts.forgivenTokens
		stats.Lost += sh.counts.lostBuckets
		sh.mu.Unlock()
	}
	return stats
}

func (s *Store) bytes() int {
	return int(s.allocated.Load() + s.overheadBytes() + s.spareBytes())
}

// overheadBytes returns the memory that buckets can't use.
func (s *Store) overheadBytes() int64 { return s.specs.bytes.Load() + s.receipts.bytes.Load() }

// CountBuckets returns the number of buckets that aren't full, and whose limit has at least the given
// period. Blocks don't count. It visits every bucket, and locks one shard at a time.
func (s *Store) CountBuckets(minPeriod time.Duration, now clock.Instant) (buckets int) {
	for i := range s.shards {
		sh := &s.shards[i]
		sh.mu.Lock()
		for j := range sh.slots {
			e := &sh.slots[j]
			if !e.isLive(int64(now)) {
				continue
			}
			if part := &s.specOf(e).Part; part.Spec.Per >= int64(minPeriod) && !part.SameSpec(&blockPart) {
				buckets++
			}
		}
		sh.mu.Unlock()
	}
	return buckets
}
