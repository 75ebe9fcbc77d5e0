package dashboard

import (
	"fmt"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/loadtest"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

const (
	// silenceGap is the longest time between two degraded admissions that belong to the same silence of
	// an owner. After a longer gap, a new silence begins, with its own bound.
	silenceGap = time.Second
	// maxSamples keeps one minute of samples, from which recordCrash estimates what a crash loses. Older
	// charges have reached the standby.
	maxSamples = int(time.Minute / pollInterval)
)

// overshootBound computes how many requests Shoal's guarantees allow over the limit, given the
// crashes and splits so far. The formulas come from package promise. It is safe for concurrent use.
type overshootBound struct {
	limit bucket.Limit
	keys  int64
	slack int64 // slack per key; already included in limit.Burst

	mu      sync.Mutex
	samples []sample // oldest first

	lastBound  int64         // the highest result of maxOvershoot at any poll
	lastGrowth time.Duration // when lastBound last grew
	inherited  int64         // see inheritForgottenTokens

	lostCharges    int64 // admissions just before crashes, which standbys may have missed
	awaitsFailover bool  // the cluster hasn't settled since the latest crash

	lostCopiesBound int64 // overshoot permitted for buckets that have lost all copies
	mayLoseCopies   bool  // a replica has started or ended, and lostCopiesBound doesn't include that yet

	slackBound int64 // overshoot permitted for the slack of replicas that started or stopped

	admittedByOverride int64 // requests admitted while the limit was changed or not enforced

	silence           silence // the latest period in which an owner didn't answer
	pastSilencesBound int64   // overshoot permitted by earlier periods of silence

	pastSplitsBound    int64         // overshoot permitted by all earlier splits
	splitCause         string        // cause of the latest split, as shown on the page
	splitSince         time.Duration // start of the current split, or 0
	pastSplitsDuration time.Duration // total duration of all earlier splits
}

// sample is the number of admitted requests at one time.
type sample struct {
	time     time.Duration
	admitted int64
}

// silence is a period in which requests were admitted without their owner.
type silence struct {
	from, to time.Duration
	admitted int64
}

// newOvershootBound returns an overshootBound for the given number of keys, each limited by b.
func newOvershootBound(b loadtest.Bound, keys int) *overshootBound {
	return &overshootBound{limit: bucket.Limit{Count: b.Count, Per: b.Per, Burst: b.Burst}, keys: int64(keys)}
}

// boundFor returns the overshoot, summed over all keys, that is permitted if situation s lasts for
// the given time.
func (ob *overshootBound) boundFor(s promise.Situation, lasted time.Duration) int64 {
	return ob.keys * s.Over(promise.Facts{Limit: ob.limit, Lasted: lasted, Replicas: MaxReplicaNumber})
}

// maxSilenceOvershoot returns the overshoot permitted for the latest period in which an owner
// didn't answer. It is at most the number of degraded admissions in that period.
func (ob *overshootBound) maxSilenceOvershoot() int64 {
	return min(ob.silence.admitted, ob.boundFor(promise.SilentOwner, ob.silence.to-ob.silence.from))
}

// inheritFaults copies from last, the bound of the previous count or load, the faults that can still
// cause overshoot: an ongoing split, and changes of the members that the cluster hasn't finished.
func (ob *overshootBound) inheritFaults(last *overshootBound, now time.Duration) {
	last.mu.Lock()
	defer last.mu.Unlock()
	ob.awaitsFailover, ob.mayLoseCopies = last.awaitsFailover, last.mayLoseCopies
	if last.splitSince != 0 {
		ob.startSplit(now, last.splitCause)
	}
}

// inheritForgottenTokens carries the unused part of last's bound over to ob, when the user presses
// "Count again". over is how many requests last has counted over the limit.
//
// A bucket that has forgotten charges in a fault has extra tokens, and may spend them long after the
// fault. If last allowed 15 requests over the limit and only 4 have passed, 11 may still pass, and would
// look like a broken guarantee. The extra tokens no longer matter once an empty bucket would have
// refilled anyway.
func (ob *overshootBound) inheritForgottenTokens(last *overshootBound, over int64, now time.Duration) {
	last.mu.Lock()
	defer last.mu.Unlock()
	refilled := float64(ob.limit.Count) * float64(now-last.lastGrowth) / float64(ob.limit.Per)
	if refilled < float64(ob.limit.Capacity()) {
		ob.inherited = min(max(last.lastBound-over, 0), ob.keys*ob.limit.Capacity())
		ob.lastBound, ob.lastGrowth = ob.inherited, last.lastGrowth
	}
}

// observe records the total of admitted requests and the unity of the cluster at each poll. A split
// lasts until the replicas have settled as one cluster.
func (ob *overshootBound) observe(now time.Duration, admitted int64, u unity) {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	if len(ob.samples) == maxSamples {
		ob.samples = ob.samples[1:]
	}
	ob.samples = append(ob.samples, sample{now, admitted})
	switch u {
	case split:
		ob.startSplit(now, "The network was split")
	case apart:
		ob.startSplit(now, "The replicas had lost each other")
	case settled:
		ob.endSplit(now)
		ob.awaitsFailover, ob.mayLoseCopies = false, false
	}
	if bound, _ := ob.sum(now); bound > ob.lastBound {
		ob.lastBound, ob.lastGrowth = bound, now
	}
}

// recordCrash records a crash. admitted is the total of admitted requests so far, and lag is how far the
// standby's copy may be behind. Requests admitted between now-lag and now may not have reached the
// standby, so they count as lost.
func (ob *overshootBound) recordCrash(now time.Duration, admitted int64, lag time.Duration) {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	before := int64(0)
	for _, s := range ob.samples {
		if s.time <= now-lag {
			before = s.admitted
		}
	}
	ob.awaitsFailover = true
	ob.lostCharges += admitted - before
}

// recordMembershipChange raises the bound when replicas start or stop. Each replica may spend a share of
// the rule's slack, and while the members change, those shares can add up to more than the slack. The
// caller sets f.Starts and f.Vanished, and sets f.Replicas to the cluster size before or after, whichever
// is smaller.
func (ob *overshootBound) recordMembershipChange(f promise.Facts) {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	ob.mayLoseCopies = true
	f.Slack = ob.slack
	beyondSlack := promise.Slack.Over(f) - ob.slack
	ob.slackBound += ob.keys * (beyondSlack + promise.Slack.Forgotten(f))
}

// recordLostCopies records that some buckets start full, because no copy of them was within reach. One
// crash makes many partitions report such a loss, over several polls, but each key loses its count only
// once. So the bound grows only once for each change of the members. A loss without such a change comes
// from a split, whose own bound covers it.
func (ob *overshootBound) recordLostCopies() {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	if ob.mayLoseCopies {
		ob.lostCopiesBound += ob.boundFor(promise.CopiesLost, 0)
		ob.mayLoseCopies = false
	}
}

// startSplit records the start of a split, unless a split is going on. The caller holds mu, or is the
// only user of ob.
func (ob *overshootBound) startSplit(now time.Duration, cause string) {
	if ob.splitSince == 0 {
		ob.splitSince, ob.splitCause = max(now, 1), cause
	}
}

// endSplit ends the split, if one is going on.
func (ob *overshootBound) endSplit(now time.Duration) {
	if ob.splitSince != 0 {
		ob.pastSplitsDuration += now - ob.splitSince
		ob.pastSplitsBound += ob.boundFor(promise.Split, now-ob.splitSince)
		ob.splitSince = 0
	}
}

// recordTakeover records that a replica took partitions over from a silent owner. Unless a crash
// explains the takeover, it is treated as a split, because the old owner may still be deciding
// requests.
func (ob *overshootBound) recordTakeover(now time.Duration) {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	if !ob.awaitsFailover {
		ob.startSplit(now, "A replica was silent")
	}
}

// recordDegraded records a request that was admitted without its owner.
func (ob *overshootBound) recordDegraded(now time.Duration) {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	if now-ob.silence.to > silenceGap {
		ob.pastSilencesBound += ob.maxSilenceOvershoot()
		ob.silence = silence{from: now}
	}
	ob.silence.to = max(ob.silence.to, now)
	ob.silence.admitted++
}

// recordOverridden records a request that passed while an operator had changed the limit, or switched
// it off.
func (ob *overshootBound) recordOverridden() {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	ob.admittedByOverride++
}

// maxOvershoot returns how many requests may have been admitted over the limit so far, and the
// reasons to show on the page.
func (ob *overshootBound) maxOvershoot(now time.Duration) (most int64, reasons []string) {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	return ob.sum(now)
}

// sum is maxOvershoot for a caller that holds mu.
func (ob *overshootBound) sum(now time.Duration) (most int64, reasons []string) {
	add := func(n int64, reason string) {
		most += n
		reasons = append(reasons, reason)
	}
	if ob.admittedByOverride > 0 {
		add(ob.admittedByOverride, "Some requests passed while the limit was changed or switched off on the admin page.")
	}
	inSplits, length := ob.pastSplitsBound, ob.pastSplitsDuration
	if ob.splitSince != 0 {
		inSplits += ob.boundFor(promise.Split, now-ob.splitSince)
		length += now - ob.splitSince
	}
	if inSplits > 0 {
		add(inSplits, fmt.Sprintf("%s, so for %s two replicas could decide for the same user.", ob.splitCause, formatDuration(length)))
	}
	if lost := promise.Crash.Forgotten(promise.Facts{Uncopied: ob.lostCharges}); lost > 0 {
		add(lost, "A killed replica can lose its most recent counts.")
	}
	if ob.lostCopiesBound > 0 {
		add(ob.lostCopiesBound, "No copy of some counts was within reach, so they began again.")
	}
	if silent := ob.pastSilencesBound + ob.maxSilenceOvershoot(); silent > 0 {
		add(silent, "While an owner didn't answer, other replicas decided in its place.")
	}
	if ob.slackBound > 0 {
		add(ob.slackBound, "Replicas that started or stopped had their own share of the slack.")
	}
	if ob.inherited > 0 {
		add(ob.inherited, "Some users may have tokens left from a fault before you counted again.")
	}
	return most, reasons
}
