// Package promise defines the bounds that Shoal promises in each situation. The simulator, the
// tests of real processes and the demo's dashboard take their bounds from here, and a test compares
// docs/internals/bounds.md with [Markdown].
//
// The reference is a single replica with the same rule. All bounds are tokens of one key:
//
//   - over: admitted although the single replica would deny them,
//   - early: denied although the single replica would admit them,
//   - forgotten: charged, and then gone for good.
//
// Bounds of overlapping faults add up until they allow anything. So judge a key only by the faults
// that touched its owner, its standby or its requester, and only while they lasted.
package promise

import (
	"math"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// Unbounded means that no numeric bound is promised. Use [Sum] to add bounds.
const Unbounded = math.MaxInt64

// The delays and timeouts that the checks allow for.
const (
	// CopyDelay is the usual time until the standby has a change.
	CopyDelay = 100 * time.Millisecond
	// MaxTakeoverDelay is the longest time from a crash until the partitions have an owner again.
	// See [Takeover].
	MaxTakeoverDelay = 3 * time.Second
	// MaxSaveDelay is the time within which a change is in a snapshot.
	MaxSaveDelay = 5 * time.Second
	// DenialTTL is the longest time for which a replica repeats a denial of the owner.
	DenialTTL = 500 * time.Millisecond
	// SplitTimeout is how long a replica can be silent before the others may continue without it,
	// as in a split.
	SplitTimeout = 700 * time.Millisecond
	// CloseTimeout is the longest that Close takes. Snapshots may take FinalSaveTimeout more.
	CloseTimeout, FinalSaveTimeout = 11 * time.Second, 10 * time.Second
	// SlowCloseGracePeriod is how much longer Close waits for a slow member.
	SlowCloseGracePeriod = 10 * time.Second
)

// Takeover returns the longest that a takeover takes with the given RequestTimeout, if survivors
// out of all replicas survive. Replicas with AskOnly are counted only in workers. If fewer than two
// thirds survive, no time is promised.
func Takeover(timeout time.Duration, survivors, all, workers int) (_ time.Duration, isPromised bool) {
	const usualTimeout = 250 * time.Millisecond
	took := MaxTakeoverDelay
	if all+workers > 20 {
		took += time.Second // memberlist's suspicion timeout grows with the log of the cluster size
	}
	return took / usualTimeout * max(timeout, usualTimeout), 3*survivors >= 2*all
}

// MaxDebt is the largest debt that a report leaves, in bursts.
const MaxDebt = 3

// Situation identifies a row of the table of bounds.
type Situation uint8

// The situations, in the order of the table. String returns the full description of each.
const (
	Healthy Situation = iota
	MembersChange
	Slack
	SilentOwner
	Crash
	CopiesLost
	Split
	FullMemory
)

// Facts describe one key during one situation. A row reads only the fields that it needs.
type Facts struct {
	Limit    bucket.Limit  // gives the burst b and the rate r in the table's formulas
	Lasted   time.Duration // the duration of the situation, t
	Replicas int           // the number of replicas, N

	// Slack is the rule's slack, S. Starts is the number of replicas that started or ended,
	// Vanished the number that crashed. A replica that ends leaves its allowance to the others,
	// even if it has spent it.
	Slack            int64
	Starts, Vanished int

	// Uncopied are the tokens that were admitted, but not yet copied or reported, at a crash.
	Uncopied int64

	// Snapshots says that snapshots could be written and read. Unsaved are the tokens that were
	// admitted within MaxSaveDelay before the copies were lost.
	Snapshots bool
	Unsaved   int64

	// Sides is the number of sides of a split; zero means two. SmallerCount are the tokens that all
	// sides but the busiest have admitted.
	Sides        int
	SmallerCount int64
	// IsSummed says that the merge can add up the counts; docs/guarantees.md says when. Degraded are
	// the tokens that were admitted without an owner.
	IsSummed bool
	Degraded int64
}

// Over returns how many tokens may be admitted beyond the limit.
func (s Situation) Over(f Facts) int64 { return table[s].over.bound(f) }

// Early returns how many tokens may be denied although the limit has them.
func (s Situation) Early(f Facts) int64 { return table[s].early.bound(f) }

// Forgotten returns how many charged tokens may be gone for good.
func (s Situation) Forgotten(f Facts) int64 { return table[s].forgotten.bound(f) }

// String returns the description of the situation.
func (s Situation) String() string { return table[s].situation }

// Sum adds bounds. The sum is Unbounded if one of them is.
func Sum(bounds ...int64) int64 {
	var sum int64
	for _, b := range bounds {
		if b > Unbounded-sum {
			return Unbounded
		}
		sum += b
	}
	return sum
}

// burst returns the limit's capacity, b in the table's formulas.
func (f Facts) burst() int64 { return f.Limit.Capacity() }

// refill returns the tokens that come back during the situation: r·t, rounded up.
func (f Facts) refill() int64 {
	return int64(math.Ceil(float64(f.Limit.Count) * float64(f.Lasted) / float64(f.Limit.Per)))
}

// allowance is the part of the slack that one replica may use, rounded up.
func (f Facts) allowance() int64 {
	n := int64(max(f.Replicas, 1))
	return (f.Slack + n - 1) / n
}
