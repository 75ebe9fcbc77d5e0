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
	// crashPeriod is how long after a crash a takeover is attributed to that crash.
	crashPeriod = 3 * promise.MaxTakeoverDelay
	// silenceGap is the longest gap between two degraded admissions that are attributed to the same
	// period of an owner's silence.
	silenceGap = time.Second
	// maxSamples keeps one minute of samples. That is enough to estimate what a crash loses,
	// because older charges have reached the standby.
	maxSamples = int(time.Minute / pollInterval)
)

// overshootBound computes how many requests Shoal's guarantees allow over the limit, given the
// crashes and splits so far. The formulas come from package promise. It is safe for concurrent use.
type guarantee struct {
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
	connected          bool          // the network healed, though the replicas may not have merged yet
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
func newGuarantee(b loadtest.Bound, keys int) *guarantee {
	return &guarantee{limit: bucket.Limit{Count: b.Count, Per: b.Per, Burst: b.Burst}, keys: int64(keys)}
}

// boundFor returns the overshoot, summed over all keys, that is permitted if situation s lasts for
// the given time.
func (g *guarantee) boundFor(s promise.Situation, lasted time.Duration) int64 {
	return g.keys * s.Over(promise.Facts{Limit: g.limit, Lasted: lasted, Replicas: MaxNumber})
}

// maxSilenceOvershoot returns the overshoot permitted for the latest period in which an owner
// didn't answer. It is at most the number of degraded admissions in that period.
func (g *guarantee) silenceBound() int64 {
	return min(g.silence.admitted, g.boundFor(promise.SilentOwner, g.silence.to-g.silence.from))
}

// inheritFaults copies an ongoing split and the time of the latest crash from last, because these
// faults can still cause overshoot after the page's counters are reset.
func (g *guarantee) inherit(last *guarantee, now time.Duration) {
	last.mu.Lock()
	defer last.mu.Unlock()
	g.lastCrash = last.lastCrash
	if last.splitSince != 0 {
		g.startSplit(now, last.splitCause)
		g.connected = last.connected
	}
}

// observe records the total of admitted requests at each poll. It ends the current split once the
// network has healed and united is true, meaning that all replicas form one cluster.
func (g *guarantee) observe(now time.Duration, admitted int64, united bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.samples) == maxSamples {
		g.samples = g.samples[1:]
	}
	g.samples = append(g.samples, sample{now, admitted})
	if g.splitSince != 0 && g.connected && united {
		g.pastSplitsDuration += now - g.splitSince
		g.pastSplitsBound += g.boundFor(promise.Split, now-g.splitSince)
		g.splitSince = 0
	}
}

// recordCrash records a crash. Requests admitted between now-lag and now may not have reached the
// standby, so they count as lost.
func (g *guarantee) recordCrash(now time.Duration, admitted int64, lag time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	before := int64(0)
	for _, s := range g.samples {
		if s.time <= now-lag {
			before = s.admitted
		}
	}
	g.lastCrash = now
	g.lostCharges += admitted - before
}

// recordMembershipChange raises the bound by the additional slack that may be spent when replicas
// start or stop. The caller sets f.Starts and f.Vanished, and sets f.Replicas to the cluster size
// before or after, whichever is smaller.
func (g *guarantee) recordMembershipChange(f promise.Facts) {
	g.mu.Lock()
	defer g.mu.Unlock()
	f.Slack = g.slack
	beyondSlack := promise.Slack.Over(f) - g.slack
	g.slackBound += g.keys * (beyondSlack + promise.Slack.Forgotten(f))
}

// recordSplit records the start of a network split.
func (g *guarantee) recordSplit(now time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.startSplit(now, "The network was split")
}

func (g *guarantee) startSplit(now time.Duration, cause string) {
	g.connected, g.splitCause = false, cause
	if g.splitSince == 0 {
		g.splitSince = max(now, 1)
	}
}

// recordHeal records that the network is connected again. The permitted overshoot keeps growing
// until the replicas have merged into one cluster.
func (g *guarantee) recordHeal() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.connected = true
}

// recordTakeover records that a replica took partitions over from a silent owner. Unless a recent
// crash explains the takeover, it is treated as a split, because the old owner may still be
// deciding requests.
func (g *guarantee) recordTakeover(now time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if afterCrash := g.lastCrash > 0 && now-g.lastCrash < crashPeriod; !afterCrash && g.splitSince == 0 {
		g.startSplit(now, "A replica was silent")
		g.connected = true
	}
}

// recordDegraded records a request that was admitted without its owner.
func (g *guarantee) recordDegraded(now time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if now-g.silence.to > silenceGap {
		g.pastSilencesBound += g.silenceBound()
		g.silence = silence{from: now}
	}
	g.silence.to = max(g.silence.to, now)
	g.silence.admitted++
}

// recordUnenforced records a request that passed only because an operator had switched the limit
// off.
func (g *guarantee) recordUnenforced() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.admittedWhileOff++
}

// maxOvershoot returns how many requests may have been admitted over the limit so far, and the
// reasons to show on the page.
func (g *guarantee) maxOvershoot(now time.Duration) (most int64, reasons []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	add := func(n int64, reason string) {
		most += n
		reasons = append(reasons, reason)
	}
	if g.admittedWhileOff > 0 {
		add(g.admittedWhileOff, "The kill switch turned the limits off. All requests pass until it ends.")
	}
	inSplits, length := g.pastSplitsBound, g.pastSplitsDuration
	if g.splitSince != 0 {
		inSplits += g.boundFor(promise.Split, now-g.splitSince)
		length += now - g.splitSince
	}
	if inSplits > 0 {
		add(inSplits, fmt.Sprintf("%s for %s, so two replicas could decide for the same user.", g.splitCause, formatDuration(length)))
	}
	if lost := promise.Crash.Forgotten(promise.Facts{Uncopied: g.lostCharges}); lost > 0 {
		add(lost, "A killed replica can lose its most recent counts.")
	}
	if silent := g.pastSilencesBound + g.silenceBound(); silent > 0 {
		add(silent, "While an owner didn't answer, other replicas decided in its place.")
	}
	if g.slackBound > 0 {
		add(g.slackBound, "Replicas that started or stopped had their own share of the slack.")
	}
	return most, reasons
}
