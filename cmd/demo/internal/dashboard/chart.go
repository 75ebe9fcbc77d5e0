package dashboard

import (
	"cmp"
	"slices"
	"time"
)

// maxChartPoints covers a little over a minute, at five updates per second.
const maxChartPoints = 64 * 5

// chart holds the points of the last minute, so that a newly opened page can show them. add never
// modifies an existing element, so a published copy of the slice can be read without a lock.
type chart []point

// point is one sample of the chart.
type point struct {
	Time   int64 `json:"t"`     // milliseconds since New
	Began  int64 `json:"began"` // start of the load, in milliseconds since New
	counts       // since the start of the load
	// Minute has the counts of the minute before Time. It is nil if the chart shows rates; see
	// load.addsUp.
	Minute *counts `json:"minute,omitempty"`
}

// counts are the requests of some period.
type counts struct {
	Sent    int64         `json:"sent"`    // including the requests that have no answer
	Allowed map[int]int64 `json:"allowed"` // by replica number
	Denied  int64         `json:"denied"`
	Most    float64       `json:"most"` // the most that the limit allows
}

func (c counts) allAllowed() (sum int64) {
	for _, n := range c.Allowed {
		sum += n
	}
	return sum
}

// add appends a point with the current counts of the load l. now is the time since epoch. The first
// point of a load removes the points of earlier loads.
func (c *chart) add(l *load, epoch time.Time, now time.Duration) {
	p := point{Time: now.Milliseconds(), Began: l.began.Milliseconds(), counts: l.totals(epoch, now)}
	if len(*c) > 0 && (*c)[0].Began != p.Began {
		*c = nil
	}
	if l.addsUp() {
		p.Minute = new(c.lastMinute(p, l.mostInAMinute(epoch.Add(now))))
	}
	*c = append(*c, p)
	if len(*c) > maxChartPoints {
		*c = (*c)[1:]
	}
}

// lastMinute returns the counts of the minute before p. idleMost is what the limit allows in that minute
// if the users were idle before it.
func (c chart) lastMinute(p point, idleMost float64) counts {
	start := p.Time - time.Minute.Milliseconds()
	if start <= p.Began || len(c) == 0 {
		return p.counts
	}
	distance := func(q point) int64 { return max(q.Time-start, start-q.Time) }
	before := slices.MinFunc(c, func(a, b point) int { return cmp.Compare(distance(a), distance(b)) })
	minute := counts{Sent: p.Sent - before.Sent, Allowed: map[int]int64{}, Denied: p.Denied - before.Denied}
	for number, n := range p.Allowed {
		minute.Allowed[number] = n - before.Allowed[number]
	}
	// The minute's Most is what the limit has allowed since the load began, minus what was used before
	// the minute. Unused tokens carry over, but only as many as the buckets hold, so idleMost is the
	// cap. Requests that passed over the limit, as in a split, took no tokens from later minutes, so
	// usedBefore doesn't count them.
	usedBefore := min(before.Most, float64(before.allAllowed()))
	minute.Most = min(p.Most-usedBefore, idleMost)
	return minute
}
