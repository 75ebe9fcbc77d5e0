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
	// crashTakeoverPeriod is how long after a crash a takeover is attributed to that crash.
	crashTakeoverPeriod = 3 * promise.MaxTakeoverDelay
	// silenceGap is the longest gap between two degraded admissions that are attributed to the same
	// period of an owner's silence.
	silenceGap = time.Second
	// maxSamples keeps one minute of samples. That is enough to estimate what a crash loses,
	// because older charges have reached the standby.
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

	lostCharges int64         // admissions just before crashes, which standbys may have missed
	lastCrash   time.Duration // time of the latest crash, or 0

	slackBound int64 // overshoot permitted for the slack of replicas that started or stopped

	admittedWhileOff int64 // requests admitted while the limit wasn't enforced

	silence           silence // the latest period in which an owner didn't answer
	pastSilencesBound int64   // overshoot permitted by earlier periods of silence

	pastSplitsBound    int64         // overshoot permitted by all earlier splits
	splitCause         string        // cause of the latest split, as shown on the page
	splitSince         time.Duration // start of the current split, or 0
	pastSplitsDuration time.Duration // total duration of all earlier splits
	networkHealed      bool          // the network healed, though the replicas may not have merged yet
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

// inheritFaults copies an ongoing split from last, because it can still cause overshoot after the
// page's counters are reset. It also copies the time of the latest crash, so that the takeover
// isn't mistaken for a split.
func (ob *overshootBound) inheritFaults(last *overshootBound, now time.Duration) {
	last.mu.Lock()
	defer last.mu.Unlock()
	ob.lastCrash = last.lastCrash
	if last.splitSince != 0 {
		ob.startSplit(now, last.splitCause)
		ob.networkHealed = last.networkHealed
	}
}

// observe records the total of admitted requests at each poll. It ends the current split once the
// network has healed and united is true, meaning that all replicas form one cluster.
func (ob *overshootBound) observe(now time.Duration, admitted int64, united bool) {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	if len(ob.samples) == maxSamples {
		ob.samples = ob.samples[1:]
	}
	ob.samples = append(ob.samples, sample{now, admitted})
	if ob.splitSince != 0 && ob.networkHealed && united {
		ob.pastSplitsDuration += now - ob.splitSince
		ob.pastSplitsBound += ob.boundFor(promise.Split, now-ob.splitSince)
		ob.splitSince = 0
	}
}

// recordCrash records a crash. Requests admitted between now-lag and now may not have reached the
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
	ob.lastCrash = now
	ob.lostCharges += admitted - before
}

// recordMembershipChange raises the bound by the additional slack that may be spent when replicas
// start or stop. The caller sets f.Starts and f.Vanished, and sets f.Replicas to the cluster size
// before or after, whichever is smaller.
func (ob *overshootBound) recordMembershipChange(f promise.Facts) {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	f.Slack = ob.slack
	beyondSlack := promise.Slack.Over(f) - ob.slack
	ob.slackBound += ob.keys * (beyondSlack + promise.Slack.Forgotten(f))
}

// recordSplit records the start of a network split.
func (ob *overshootBound) recordSplit(now time.Duration) {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	ob.startSplit(now, "The network was split")
}

func (ob *overshootBound) startSplit(now time.Duration, cause string) {
	ob.networkHealed, ob.splitCause = false, cause
	if ob.splitSince == 0 {
		ob.splitSince = max(now, 1)
	}
}

// recordHeal records that the network is connected again. The permitted overshoot keeps growing
// until the replicas have merged into one cluster.
func (ob *overshootBound) recordHeal() {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	ob.networkHealed = true
}

// recordTakeover records that a replica took partitions over from a silent owner. Unless a recent
// crash explains the takeover, it is treated as a split, because the old owner may still be
// deciding requests.
func (ob *overshootBound) recordTakeover(now time.Duration) {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	if afterCrash := ob.lastCrash > 0 && now-ob.lastCrash < crashTakeoverPeriod; !afterCrash && ob.splitSince == 0 {
		ob.startSplit(now, "A replica was silent")
		ob.networkHealed = true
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

// recordUnenforced records a request that passed only because an operator had switched the limit
// off.
func (ob *overshootBound) recordUnenforced() {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	ob.admittedWhileOff++
}

// maxOvershoot returns how many requests may have been admitted over the limit so far, and the
// reasons to show on the page.
func (ob *overshootBound) maxOvershoot(now time.Duration) (most int64, reasons []string) {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	add := func(n int64, reason string) {
		most += n
		reasons = append(reasons, reason)
	}
	if ob.admittedWhileOff > 0 {
		add(ob.admittedWhileOff, "The kill switch turned the limits off. All requests pass until it ends.")
	}
	inSplits, length := ob.pastSplitsBound, ob.pastSplitsDuration
	if ob.splitSince != 0 {
		inSplits += ob.boundFor(promise.Split, now-ob.splitSince)
		length += now - ob.splitSince
	}
	if inSplits > 0 {
		add(inSplits, fmt.Sprintf("%s for %s, so two replicas could decide for the same user.", ob.splitCause, formatDuration(length)))
	}
	if lost := promise.Crash.Forgotten(promise.Facts{Uncopied: ob.lostCharges}); lost > 0 {
		add(lost, "A killed replica can lose its most recent counts.")
	}
	if silent := ob.pastSilencesBound + ob.maxSilenceOvershoot(); silent > 0 {
		add(silent, "While an owner didn't answer, other replicas decided in its place.")
	}
	if ob.slackBound > 0 {
		add(ob.slackBound, "Replicas that started or stopped had their own share of the slack.")
	}
	return most, reasons
}
