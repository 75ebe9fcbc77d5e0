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
	// crashPeriod is the time after a crash in which a takeover needs no other explanation.
	crashPeriod = 3 * promise.MaxTakeoverDelay
	// silenceGap is the time without degraded admissions that ends a silence.
	silenceGap = time.Second
	// maxSamples are the observations of a minute. An older change is always copied.
	maxSamples = int(time.Minute / pollInterval)
)

// guarantee computes how many requests of a load may be admitted over the limit, from the
// crashes and splits so far. The bounds come from the table of promises. A guarantee is safe for
// concurrent use.
type guarantee struct {
	limit bucket.Limit
	keys  int64
	slack int64 // of each key; the burst of limit includes it

	mu      sync.Mutex
	samples []sample // in the order of their times

	lostCharges int64         // admitted before a crash, and perhaps not copied
	lastCrash   time.Duration // 0 if there was no crash

	allowances int64 // of replicas that started or ended under a rule with slack

	whileOff int64 // admitted because the limit wasn't enforced

	silence       silence // the latest
	silentEarlier int64   // the bound of all earlier silences

	splitsEarlier int64         // the bound of all earlier splits
	splitCause    string        // of the last split
	splitSince    time.Duration // 0 if there is no split
	splitTime     time.Duration // the length of all earlier splits
	connected     bool          // the network has healed, and the replicas may not be one cluster yet
}

// sample is the number of admitted requests at one time.
type sample struct {
	time     time.Duration
	admitted int64
}

// silence is a time in which requests were admitted without their owner.
type silence struct {
	from, to time.Duration
	admitted int64
}

// newGuarantee returns the guarantee for keys whose admissions are checked against b.
func newGuarantee(b loadtest.Bound, keys int) *guarantee {
	return &guarantee{limit: bucket.Limit{Count: b.Count, Per: b.Per, Burst: b.Burst}, keys: int64(keys)}
}

// over returns the bound of a situation for all keys.
func (g *guarantee) over(s promise.Situation, lasted time.Duration) int64 {
	return g.keys * s.Over(promise.Facts{Limit: g.limit, Lasted: lasted, Replicas: MaxNumber})
}

// overInSilence returns the bound of the latest silence. Only its own admissions can be over the
// limit.
func (g *guarantee) overInSilence() int64 {
	return min(g.silence.admitted, g.over(promise.SilentOwner, g.silence.to-g.silence.from))
}

// goOn begins a new count after that of last. A split that lasts goes on, and so does the time
// after a crash.
func (g *guarantee) goOn(last *guarantee, now time.Duration) {
	last.mu.Lock()
	defer last.mu.Unlock()
	g.lastCrash = last.lastCrash
	if last.splitSince != 0 {
		g.startSplit(now, last.splitCause)
		g.connected = last.connected
	}
}

// observe is called regularly. united says whether all replicas are one cluster.
func (g *guarantee) observe(now time.Duration, admitted int64, united bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.samples) == maxSamples {
		g.samples = g.samples[1:]
	}
	g.samples = append(g.samples, sample{now, admitted})
	if g.splitSince != 0 && g.connected && united {
		g.splitTime += now - g.splitSince
		g.splitsEarlier += g.over(promise.Split, now-g.splitSince)
		g.splitSince = 0
	}
}

// crashed notes a crash. The standby may lack the changes of the time lag before the crash.
func (g *guarantee) crashed(now time.Duration, admitted int64, lag time.Duration) {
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

// replicasChanged notes that replicas start or end. f has Starts, Vanished, and the smaller number
// of Replicas before and after.
func (g *guarantee) replicasChanged(f promise.Facts) {
	g.mu.Lock()
	defer g.mu.Unlock()
	f.Slack = g.slack
	beyondSlack := promise.Slack.Over(f) - g.slack
	g.allowances += g.keys * (beyondSlack + promise.Slack.Forgotten(f))
}

// split notes that the network is split.
func (g *guarantee) split(now time.Duration) {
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

// healed notes the end of a network split. For the guarantee, the split ends when the replicas are
// one cluster again.
func (g *guarantee) healed() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.connected = true
}

// forced notes that a replica took partitions over from a silent owner. After a crash this is
// normal. Otherwise the silent replica may still be an owner, as in a split.
func (g *guarantee) forced(now time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if afterCrash := g.lastCrash > 0 && now-g.lastCrash < crashPeriod; !afterCrash && g.splitSince == 0 {
		g.startSplit(now, "A replica was silent")
		g.connected = true
	}
}

// degraded notes an admission without the owner.
func (g *guarantee) degraded(now time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if now-g.silence.to > silenceGap {
		g.silentEarlier += g.overInSilence()
		g.silence = silence{from: now}
	}
	g.silence.to = max(g.silence.to, now)
	g.silence.admitted++
}

// unenforced notes a request that passed only because an operator had switched the limit off.
func (g *guarantee) unenforced() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.whileOff++
}

// most returns the largest number of requests over the limit, with the reasons.
func (g *guarantee) most(now time.Duration) (most int64, reasons []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	add := func(n int64, reason string) {
		most += n
		reasons = append(reasons, reason)
	}
	if g.whileOff > 0 {
		add(g.whileOff, "The kill switch turned the limits off. All requests pass until it ends.")
	}
	inSplits, length := g.splitsEarlier, g.splitTime
	if g.splitSince != 0 {
		inSplits += g.over(promise.Split, now-g.splitSince)
		length += now - g.splitSince
	}
	if inSplits > 0 {
		add(inSplits, fmt.Sprintf("%s for %s, so two replicas could decide for the same user.", g.splitCause, short(length)))
	}
	if lost := promise.Crash.Forgotten(promise.Facts{Uncopied: g.lostCharges}); lost > 0 {
		add(lost, "A killed replica can lose its most recent counts.")
	}
	if silent := g.silentEarlier + g.overInSilence(); silent > 0 {
		add(silent, "While an owner didn't answer, other replicas decided in its place.")
	}
	if g.allowances > 0 {
		add(g.allowances, "Replicas that started or stopped had their own share of the slack.")
	}
	return most, reasons
}
