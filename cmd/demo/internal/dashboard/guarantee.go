package dashboard

import (
	"fmt"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/internal/loadtest"
)

const (
	// copyInterval is the usual time until the standby has a change. A crash loses later changes.
	copyInterval = 100 * time.Millisecond
	// crashTime is the time after a crash in which the standbys may decide without an owner.
	crashTime = 5 * time.Second
	// maxSamples are the observations of a minute. An older change is always copied.
	maxSamples = int(time.Minute / lookInterval)
)

// guarantee computes how many requests of a load may be admitted over the limit, from the
// crashes and splits so far. The rules are those of docs/guarantees.md. A guarantee is safe for
// concurrent use.
type guarantee struct {
	bound loadtest.Bound
	keys  int64

	mu      sync.Mutex
	samples []sample // in the order of their times

	lostCharges int64         // admitted before a crash, and perhaps not copied
	lastCrash   time.Duration // 0 if there was no crash
	alone       int64         // admitted without the owner, and not because of a crash or split

	splits     int64
	splitCause string        // of the last split
	splitSince time.Duration // 0 if there is no split
	splitTime  time.Duration // the length of all earlier splits
	connected  bool          // the network is whole again, and the replicas may not be one cluster yet
}

// sample is the number of admitted requests at one time.
type sample struct {
	time     time.Duration
	admitted int64
}

func newGuarantee(b loadtest.Bound, keys int) *guarantee {
	return &guarantee{bound: b, keys: int64(keys)}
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

// observe is called regularly. whole says whether all replicas are one cluster.
func (g *guarantee) observe(now time.Duration, admitted int64, whole bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.samples) == maxSamples {
		g.samples = g.samples[1:]
	}
	g.samples = append(g.samples, sample{now, admitted})
	if g.splitSince != 0 && g.connected && whole {
		g.splitTime += now - g.splitSince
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
		g.splits++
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
	if afterCrash := g.lastCrash > 0 && now-g.lastCrash < 2*crashTime; !afterCrash && g.splitSince == 0 {
		g.startSplit(now, "A replica was silent")
		g.connected = true
	}
}

// degraded notes an admission without the owner.
func (g *guarantee) degraded(now time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.splitSince == 0 && (g.lastCrash == 0 || now-g.lastCrash > crashTime) {
		g.alone++
	}
}

// requests returns "1 request" or "3 requests".
func requests(n int64) string {
	if n == 1 {
		return "1 request"
	}
	return fmt.Sprintf("%d requests", n)
}

// most returns the largest number of requests over the limit, with the reasons.
func (g *guarantee) most(now time.Duration) (most int64, reasons []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	add := func(n int64, format string, args ...any) {
		most += n
		reasons = append(reasons, fmt.Sprintf(format, args...))
	}
	if g.splits > 0 {
		length := g.splitTime
		if g.splitSince != 0 {
			length += now - g.splitSince
		}
		each := g.splits*g.bound.Burst + int64(length.Seconds()*float64(g.bound.Count)/g.bound.Per.Seconds()) + 1
		add(g.keys*each, "%s for %s, so two replicas could decide for the same user.", g.splitCause, short(length))
	}
	if g.lostCharges > 0 {
		add(g.lostCharges, "A killed replica can lose the counts of its last moment, here %s.", requests(g.lostCharges))
	}
	if g.alone > 0 {
		add(g.alone, "The machine was busy, so a replica decided %s alone.", requests(g.alone))
	}
	return most, reasons
}
