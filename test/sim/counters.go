package sim

import (
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster"
)

// Some losses are allowed if a metric counts them. A metric names no key, so the simulator notes when it rises.

// readInterval is the time between two readings of the metrics.
const readInterval = 8 * lookInterval

// counters says when those metrics have risen.
type counters struct {
	read    time.Duration                // the time of the last reading
	metrics map[*process]cluster.Metrics // at that time

	ignoredRefunds, forgivenTokens rises
}

// rise is a time in which a counter of a process has risen.
type rise struct {
	span
	countedBy *process
}

type rises []rise

// at reports whether the counter of a process has risen in some time.
func (rs rises) at(p *process, during span) bool {
	return slices.ContainsFunc(rs, func(r rise) bool { return r.countedBy == p && r.overlaps(during) })
}

// anywhere reports whether the counter of any process has risen in some time.
func (rs rises) anywhere(during span) bool {
	return slices.ContainsFunc(rs, func(r rise) bool { return r.overlaps(during) })
}

// readCounters notes the rises since the last reading, if the next one is due.
func (r *round) readCounters() {
	c := &r.counters
	since := span{c.read, r.now()}
	if since.length() < readInterval {
		return
	}
	metrics := map[*process]cluster.Metrics{}
	for _, p := range r.where(func(p *process) bool { return p.life.overlaps(since) }) {
		before, now := c.metrics[p], p.Metrics()
		if now.IgnoredRefunds > before.IgnoredRefunds {
			c.ignoredRefunds = append(c.ignoredRefunds, rise{since, p})
		}
		if now.ForgivenTokens > before.ForgivenTokens {
			c.forgivenTokens = append(c.forgivenTokens, rise{since, p})
		}
		metrics[p] = now
	}
	c.read, c.metrics = since.to, metrics
}
