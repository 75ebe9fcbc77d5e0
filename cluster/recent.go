package cluster

import (
	"sync"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
)

// RecentStatus counts what has happened in the last minutes, so that a status page can judge as the alerts in
// contrib/prom do. A period may be up to a minute longer than it says here.
type RecentStatus struct {
	// Decisions counts the decisions of the last 5 minutes. Degraded counts those of them with PathStandby or
	// PathPolicy, and Off those with PathOff.
	Decisions, Degraded, Off int64
	// SnapshotErrors counts the failed calls of the Storage in the last 5 minutes.
	SnapshotErrors int64
	// Losses counts the signs of lost counts in the last 10 minutes: lost, forced and merged partitions, unreadable
	// items, unusable snapshots, and forgiven tokens.
	Losses int64
}

// The periods of RecentStatus, in minutes.
const shortPeriod, lossPeriod = 5, 10

// history has the totals since Start at each of the last minutes. It is safe for concurrent use.
type history struct {
	wake idle.Signal // receives after a decision with PathOff

	mu     sync.Mutex
	totals [lossPeriod + 1]RecentStatus // the newest first
}

func (h *history) add(now RecentStatus) {
	h.mu.Lock()
	defer h.mu.Unlock()
	copy(h.totals[1:], h.totals[:])
	h.totals[0] = now
}

// recent returns the recent part of the present totals.
func (h *history) recent(now RecentStatus) RecentStatus {
	h.mu.Lock()
	defer h.mu.Unlock()
	before := h.totals[shortPeriod]
	return RecentStatus{
		Decisions: now.Decisions - before.Decisions, Degraded: now.Degraded - before.Degraded, Off: now.Off - before.Off,
		SnapshotErrors: now.SnapshotErrors - before.SnapshotErrors,
		Losses:         now.Losses - h.totals[lossPeriod].Losses,
	}
}

// totals returns the counts since Start.
func (n *Node) totals() (t RecentStatus) {
	for _, c := range n.decisions.List() {
		t.Decisions += c.Count
		switch Path(c.Path) {
		case PathStandby, PathPolicy:
			t.Degraded += c.Count
		case PathOff:
			t.Off += c.Count
		}
	}
	o := n.ownership.Metrics()
	t.Losses = o.Lost + o.Forced + o.Merged + o.Unreadable + o.Forgiven + n.store.Stats().Forgiven
	if n.snapshots != nil {
		s := n.snapshots.Metrics()
		t.SnapshotErrors = s.Errors
		t.Losses += s.Unusable
	}
	return t
}

// keepHistory notes the totals once a minute. Without peers and snapshots nothing can be degraded or lost, so
// it then sleeps while no rule is off.
func (n *Node) keepHistory() {
	isSelfContained := n.config.isStandalone() && n.snapshots == nil
	for idle.Sleep(n.ctx, time.Minute) {
		now := n.totals()
		n.history.add(now)
		if isSelfContained && n.history.recent(now).Off == 0 {
			idle.Wait(n.ctx, n.history.wake)
		}
	}
}
