package dashboard

import (
	"slices"
	"time"

	"github.com/shoal-dev/shoal/ring"
)

// update is the data of the page, apart from the events. All counts are totals, so the page can
// miss an update.
type update struct {
	Time     int64           `json:"t"` // milliseconds since New
	Replicas []replicaStatus `json:"replicas"`
	Split    bool            `json:"split"`
	Load     loadStatus      `json:"load"`
	Point    *point          `json:"point"` // of the chart, or null while no load runs
}

type replicaStatus struct {
	Number  int     `json:"number"`
	Name    string  `json:"name"`
	Zone    string  `json:"zone"`
	Address string  `json:"address"`
	Side    int     `json:"side"`
	State   string  `json:"state"` // "joining", "ready", "frozen", "leaving", "stopped" or "killed"
	Share   float64 `json:"share"` // of all keys, for which the replica decides
	killed  func() bool
}

type loadStatus struct {
	loadForm
	Number      int64    `json:"number"`
	PerSecond   float64  `json:"perSecond"` // how many requests the limit allows in the long run
	Allowed     int64    `json:"allowed"`
	Over        int64    `json:"over"`        // allowed over the limit
	Bound       int64    `json:"bound"`       // the largest Over that the guarantees allow
	Reasons     []string `json:"reasons"`     // for Bound
	Median      float64  `json:"median"`      // time of a decision in milliseconds
	SlackTokens int64    `json:"slackTokens"` // of each user
	NoWait      float64  `json:"noWait"`      // the share of decisions that waited for no other replica
}

// statuses has the last status of each replica, by number. So the page can show ended replicas,
// and start them again. Only one goroutine may use a statuses.
type statuses map[int]replicaStatus

// publish sends an update to all browsers.
func (d *Dashboard) publish(o observation) {
	l := d.load.Load()
	s := update{Time: d.now().Milliseconds(), Replicas: d.statuses.refresh(o), Split: o.split(), Load: l.status(o, d.now())}
	if l.running() {
		p := l.point(d.now(), s.Replicas)
		d.chart.add(p)
		s.Point = &p
	}
	d.latest.set(encode(s))
}

// refresh returns the status of each replica that has ever lived, in the order of the numbers.
func (s statuses) refresh(o observation) (all []replicaStatus) {
	for number, r := range s { // stay if the replica has ended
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

func (r *observed) describe() replicaStatus {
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
	c := l.count.Load()
	over := c.checker.Over() // before the bound, which may grow with each request
	bound, reasons := c.guarantee.most(now)
	return loadStatus{
		loadForm: l.form, Number: l.number, PerSecond: l.perSecond(),
		Allowed: c.allowed.Load(),
		Over:    over, Bound: bound, Reasons: reasons,
		Median:      float64(c.latency.Quantile(500).Microseconds()) / 1000,
		SlackTokens: l.rule.Slack(), NoWait: o.shareWithoutWait(l.rule.Name()),
	}
}
