package cluster

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/internal/clock"
)

// RecentStatus counts what has happened in the last minutes, so that a status page can apply the
// same criteria as the alerts in contrib/prom. A period may be up to a minute longer than it says
// here.
type RecentStatus struct {
	// Decisions counts the decisions of the last 5 minutes. Degraded counts those of them with
	// bucket.PathStandby or bucket.PathPolicy, and Off those with bucket.PathOff.
	Decisions, Degraded, Off int64
	// SnapshotErrors counts the failed calls of the Storage in the last 5 minutes.
	SnapshotErrors int64
	// QueueFull counts the requests that found the queue to a peer full in the last 5 minutes.
	QueueFull int64
	// Losses counts the lost partitions, unreadable items and unusable snapshots of the last 10
	// minutes.
	Losses int64
	// DegradedEpisode and OffEpisode describe the latest series of decisions that count as Degraded
	// and as Off.
	DegradedEpisode, OffEpisode Episode
	// FullMemoryEpisode says when Config.MaxMemory last had no room for a key or a longer log. It
	// may be a minute behind.
	FullMemoryEpisode Episode
}

// Episode is a series of events that are at most 5 minutes apart. It is zero before the first
// event.
type Episode struct {
	SinceFirst, SinceLast time.Duration
}

// episode holds the clock.Instants of an Episode's first and last event. It is safe for concurrent
// use.
type episode struct {
	hasBegun    atomic.Bool // first and last are valid
	first, last atomic.Int64
}

// record adds an event, and reports whether it begins a new episode.
func (e *episode) record(now clock.Instant) (isFirst bool) {
	last := clock.Instant(e.last.Swap(int64(now)))
	isFirst = !e.hasBegun.Load() || now.Sub(last) > recentMinutes*time.Minute
	if isFirst {
		e.first.Store(int64(now))
		e.hasBegun.Store(true)
	}
	return isFirst
}

func (e *episode) at(now clock.Instant) Episode {
	if !e.hasBegun.Load() {
		return Episode{}
	}
	first, last := clock.Instant(e.first.Load()), clock.Instant(e.last.Load())
	return Episode{SinceFirst: now.Sub(first), SinceLast: now.Sub(last)}
}

// The periods of RecentStatus, in minutes.
const recentMinutes, lossMinutes = 5, 10

// recentTotals keeps one sample of the cumulative counters for each of the last minutes. It is safe
// for concurrent use.
type recentTotals struct {
	// wake resumes sampling when a request arrives for a rule that is off.
	wake                      idle.Signal
	degraded, off, fullMemory episode

	mu     sync.Mutex
	totals [lossMinutes + 1]RecentStatus // the newest first
}

// record updates the time of the latest degraded decision, or of the latest decision under a rule
// that is off. It ignores other paths.
func (r *recentTotals) record(path bucket.Path, now clock.Instant) {
	switch path {
	case bucket.PathStandby, bucket.PathPolicy:
		r.degraded.record(now)
	case bucket.PathOff:
		r.off.record(now)
		r.wake.Send()
	}
}

func (r *recentTotals) add(now RecentStatus) {
	r.mu.Lock()
	defer r.mu.Unlock()
	copy(r.totals[1:], r.totals[:])
	r.totals[0] = now
}

// recentIncrease returns by how much the totals have grown in the periods of RecentStatus.
func (r *recentTotals) recentIncrease(now RecentStatus) RecentStatus {
	r.mu.Lock()
	defer r.mu.Unlock()
	before := r.totals[recentMinutes]
	return RecentStatus{
		Decisions: now.Decisions - before.Decisions, Degraded: now.Degraded - before.Degraded, Off: now.Off - before.Off,
		SnapshotErrors: now.SnapshotErrors - before.SnapshotErrors,
		QueueFull:      now.QueueFull - before.QueueFull,
		Losses:         now.Losses - r.totals[lossMinutes].Losses,
	}
}

func (n *Node) recentStatus() RecentStatus {
	s, now := n.meter.recent.recentIncrease(n.totals()), n.now()
	s.DegradedEpisode, s.OffEpisode = n.meter.recent.degraded.at(now), n.meter.recent.off.at(now)
	s.FullMemoryEpisode = n.meter.recent.fullMemory.at(now)
	return s
}

// totals returns the counts since Start.
func (n *Node) totals() (t RecentStatus) {
	for _, c := range n.meter.decisionCounts() {
		t.Decisions += c.Count
		switch c.Path {
		case bucket.PathStandby, bucket.PathPolicy:
			t.Degraded += c.Count
		case bucket.PathOff:
			t.Off += c.Count
		}
	}
	o := n.ownership.Metrics()
	t.Losses, t.QueueFull = o.Lost+o.Unreadable, n.trafficMeter.Traffic().Full
	if n.snapshots != nil {
		s := n.snapshots.Metrics()
		t.SnapshotErrors = s.Errors
		t.Losses += s.Unusable
	}
	return t
}

// sampleRecentTotals samples the totals once a minute. A node without peers and snapshots has no
// degraded decisions or losses, so it samples only while requests arrive for a rule that is off.
func (n *Node) sampleRecentTotals() {
	isSelfContained := n.config.isStandalone() && n.snapshots == nil
	for idle.Sleep(n.ctx, time.Minute) {
		now := n.totals()
		n.meter.recent.add(now)
		if isSelfContained && n.meter.recent.recentIncrease(now).Off == 0 {
			idle.Wait(n.ctx, n.meter.recent.wake)
		}
	}
}
