package store

import (
	"cmp"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
)

// A Decrease records an attempt to lower a usage under a rule: a refund, a lower settlement, a cancelled
// turn or a reset.
//
// After a split, the merge normally adds up the charges of both sides. But a refund on one side may be
// meant for tokens that only the other side has charged. Adding up would charge the refunded tokens again.
// So after a Decrease, the merge keeps the larger of the two usages for every key of the rule; see Raise.
//
// Other events after which a sum could be too high are recorded as a Decrease too: a large step of the wall
// clock, a change of the limit that keeps tokens used for longer, an import of a quota, and a retry that
// another owner may have charged.
type Decrease struct {
	Rule uint64 // a Digest.RuleTag, or anyRule
	Time clock.Instant
}

// Decreases holds the last Decrease of each rule in one partition, oldest first. It is immutable.
type Decreases []Decrease

const (
	// anyRule marks a Decrease that counts for all rules. It replaces the oldest entries of a full list.
	anyRule = 1 << 32
	// maxDecreases bounds the length of Decreases.
	maxDecreases = 16
	// decreaseInterval is the time after a rule's Decrease in which further attempts aren't recorded.
	// Instead, hasSince assumes that there were some. Otherwise a rule that refunds all the time would
	// change the Decreases with each refund, and each change would be sent to the standby.
	decreaseInterval = 10 * time.Second
)

// with returns the Decreases after an attempt. If the list gets too long, its two oldest entries are
// replaced by one for anyRule.
func (l Decreases) with(attempt Decrease) Decreases {
	isSameRule := func(known Decrease) bool { return known.Rule == attempt.Rule }
	if i := slices.IndexFunc(l, isSameRule); i >= 0 && attempt.Time <= l[i].Time {
		return l
	}
	l = append(slices.DeleteFunc(slices.Clone(l), isSameRule), attempt)
	slices.SortFunc(l, func(a, b Decrease) int { return cmp.Compare(a.Time, b.Time) })
	if len(l) > maxDecreases {
		return l[2:].with(Decrease{anyRule, l[1].Time})
	}
	return l
}

// hasSince reports whether a usage under the rule of id may have been lowered since a time.
func (l Decreases) hasSince(id Digest, since clock.Instant) bool {
	return slices.ContainsFunc(l, func(last Decrease) bool {
		return (last.Rule == uint64(id.RuleTag()) || last.Rule == anyRule) && last.Time.Add(decreaseInterval) >= since
	})
}

func (sh *shard) decreases(partition int) *Decreases { return &sh.decreased[partition/shardCount] }

func (sh *shard) recordDecrease(id Digest) {
	if l := sh.decreases(id.Partition()); !l.hasSince(id, sh.latest) {
		*l = l.with(Decrease{uint64(id.RuleTag()), sh.latest})
	}
}

// RecordDecrease records an attempt to lower the usage of a key. It isn't needed for a request that is
// passed to Decide, which records the attempt itself.
func (s *Store) RecordDecrease(d Digest, now clock.Instant) {
	sh := s.shard(d.Partition())
	sh.lockAt(now)
	defer sh.mu.Unlock()
	sh.recordDecrease(d)
}

// Decreases returns the Decreases of a partition.
func (s *Store) Decreases(partition int) Decreases {
	sh := s.shard(partition)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	return *sh.decreases(partition)
}

// MergeDecreases adds another replica's Decreases to those of a partition.
func (s *Store) MergeDecreases(partition int, others Decreases) {
	sh := s.shard(partition)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	l := sh.decreases(partition)
	for _, attempt := range others {
		*l = l.with(attempt)
	}
}
