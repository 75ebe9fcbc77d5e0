package dashboard

import (
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// update is the state that the page shows, except for the chart and the events. All counts are
// totals, so a missed update does no harm.
type update struct {
	Run      int64           `json:"run"` // differs after the demo has started again
	Time     int64           `json:"t"`   // milliseconds since New
	Unity    unity           `json:"unity"`
	Replicas []replicaStatus `json:"replicas"`
	Load     loadStatus      `json:"load"`

	SidesDecideAlone bool  `json:"sidesDecideAlone"`   // each side of a split has an owner for every key
	SplitNews        event `json:"splitNews,omitzero"` // what has become of the quota of the latest split
}

type replicaStatus struct {
	Number  int     `json:"number"`
	Name    string  `json:"name"`
	Zone    string  `json:"zone"`
	Address string  `json:"address"`
	Side    int     `json:"side"`
	State   state   `json:"state"`
	Share   float64 `json:"share"` // fraction of the partitions that the replica owns
}

type loadStatus struct {
	loadForm
	Number      int64    `json:"number"`
	PerSecond   float64  `json:"perSecond"`   // sustained rate that the limit allows for all users
	Period      float64  `json:"period"`      // of the limit, in seconds
	Queues      bool     `json:"queues"`      // the saved tokens are places in a queue
	AddsUp      bool     `json:"addsUp"`      // the chart shows sums instead of rates
	SavedTokens int64    `json:"savedTokens"` // the most that a user can save up
	Allowed     int64    `json:"allowed"`
	Over        int64    `json:"over"`        // requests allowed over the limit
	Bound       int64    `json:"bound"`       // the largest Over that the guarantees allow
	Reasons     []string `json:"reasons"`     // explanations of Bound
	Median      float64  `json:"median"`      // median decision latency in milliseconds
	SlackTokens int64    `json:"slackTokens"` // slack per user
	NoWait      float64  `json:"noWait"`      // fraction of decisions made without another replica
}

func (l *load) status(o observation, now time.Duration) loadStatus {
	t := l.tally.Load()
	// Read the overshoot before its bound. In the other order, a request admitted in between could
	// make the overshoot appear to exceed the bound.
	over := t.over.Load()
	bound, reasons := t.overshootBound.maxOvershoot(now)
	return loadStatus{
		loadForm: l.form, Number: l.number, PerSecond: l.sustainedRate(), AddsUp: l.addsUp(), SavedTokens: l.savedTokens(),
		Period: l.limit.Per.Seconds(), Queues: l.limit.Algorithm == bucket.LeakyBucket,
		Allowed: t.allowed.Load(), Over: over, Bound: bound, Reasons: reasons,
		Median:      float64(t.latency.Quantile(500).Microseconds()) / 1000,
		SlackTokens: l.rule.Slack(), NoWait: o.localDecisionShare(l.rule.Name()),
	}
}
