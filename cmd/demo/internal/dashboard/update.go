package dashboard

import (
	"slices"
	"time"

	"github.com/shoal-dev/shoal/ring"
)

// update is the state that the page shows, except for the events. All counts are totals, so a
// missed update does no harm.
type update struct {
	Time     int64           `json:"t"` // milliseconds since New
	Replicas []replicaStatus `json:"replicas"`
	Split    bool            `json:"split"`
	Load     loadStatus      `json:"load"`
	Point    *point          `json:"point"` // newest point of the chart; null while no load runs
}

type replicaStatus struct {
	Number  int     `json:"number"`
	Name    string  `json:"name"`
	Zone    string  `json:"zone"`
	Address string  `json:"address"`
	Side    int     `json:"side"`
	State   string  `json:"state"` // "joining", "ready", "frozen", "leaving", "stopped" or "killed"
	Share   float64 `json:"share"` // fraction of the partitions that the replica owns
	killed  func() bool
}

type loadStatus struct {
	loadForm
	Number      int64    `json:"number"`
	PerSecond   float64  `json:"perSecond"` // sustained rate that the limit allows for all users
	Allowed     int64    `json:"allowed"`
	Over        int64    `json:"over"`        // requests allowed over the limit
	Bound       int64    `json:"bound"`       // the largest Over that the guarantees allow
	Reasons     []string `json:"reasons"`     // explanations of Bound
	Median      float64  `json:"median"`      // median decision latency in milliseconds
	SlackTokens int64    `json:"slackTokens"` // slack per user
	NoWait      float64  `json:"noWait"`      // fraction of decisions made without another replica
}

// statuses holds the last status of each replica by number, so that the page can show stopped and
// killed replicas, and restart them. It is not safe for concurrent use.
type statuses map[int]replicaStatus

// publish sends an update to all browsers.
func (d *Dashboard) publish(o observation) {
	l := d.load.Load()
	s := update{Time: d.now().Milliseconds(), Replicas: d.statuses.refresh(o), Split: o.isSplit(), Load: l.status(o, d.now())}
	if l.running() {
		p := l.chartPoint(d.now(), s.Replicas)
		d.chart.add(p)
		s.Point = &p
	}
	d.latest.set(encode(s))
}

// refresh updates s from o, and returns all statuses sorted by number, including those of stopped
// and killed replicas.
func (s statuses) refresh(o observation) (all []replicaStatus) {
	for number, r := range s { // mark all as ended; the next loop overwrites the live replicas
		r.Share, r.Side = 0, 0
		if r.State != "stopped" && r.killed() {
			r.State = "killed"
		} else {
			r.State = "stopped"
		}
		s[number] = r
	}
	for i := range o {
		s[o[i].Number] = o[i].describe()
	}
	for _, r := range s {
		all = append(all, r)
	}
	slices.SortFunc(all, func(a, b replicaStatus) int { return a.Number - b.Number })
	return all
}

func (r *replicaState) describe() replicaStatus {
	state := "joining"
	switch {
	case r.Leaving:
		state = "leaving"
	case r.Frozen:
		state = "frozen"
	case r.metrics.Ready:
		state = "ready"
	}
	return replicaStatus{
		Number: r.Number, Name: r.status.Name, Zone: r.Zone, Address: r.Address, Side: r.Side, State: state,
		Share: float64(r.status.Ownership.Owned) / ring.Partitions, killed: r.Killed,
	}
}

func (l *load) status(o observation, now time.Duration) loadStatus {
	t := l.tally.Load()
	// Read the overshoot before its bound. In the other order, a request admitted in between could
	// make the overshoot appear to exceed the bound.
	over := t.checker.Over()
	bound, reasons := t.overshootBound.maxOvershoot(now)
	return loadStatus{
		loadForm: l.form, Number: l.number, PerSecond: l.sustainedRate(),
		Allowed: t.allowed.Load(),
		Over:    over, Bound: bound, Reasons: reasons,
		Median:      float64(t.latency.Quantile(500).Microseconds()) / 1000,
		SlackTokens: l.rule.Slack(), NoWait: o.localDecisionShare(l.rule.Name()),
	}
}
