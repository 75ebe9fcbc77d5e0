package limit

import "time"

// This file reads and raises a quota, which is a calendar limit.

// Period is one window of a quota, in UTC.
type Period struct{ Start, End time.Time }

// Contains reports whether t lies in the period.
func (p Period) Contains(t time.Time) bool { return !t.Before(p.Start) && t.Before(p.End) }

// PeriodAt returns the period that contains t. p must be a calendar limit.
func (p *Part) PeriodAt(t time.Time) Period {
	c, _ := newCalendar(p.Spec)
	end := t.Add(time.Duration(c.timeLeft(Time{Wall: t.UnixNano()})))
	return Period{c.boundaryNear(end, -1), end.UTC()}
}

// IsQuota reports whether p is a calendar limit that can hold tokens.
func (p *Part) IsQuota() bool { return p.Spec.Calendar && p.Spec.Count > 0 }

// AsQuota returns the bucket under a calendar limit, with at least the given usage. p must be a quota.
//
// If the bucket is under a calendar limit and has that usage already, it is returned unchanged, even if its
// limit isn't p. Its own limit then decides how many tokens carry over to the next period. For example, a key
// has used 1,300 of 1,000, and then gets a larger quota: 300 still count in the next period, unless a request
// converts the bucket first. Any other bucket is converted to p. If the usage exceeds the count of p, the
// bucket's count is raised to the usage, so that nothing carries over.
func (b Bucket) AsQuota(p *Part, atLeast int64, t Time) Bucket {
	used := b.Used(t)
	if used > 0 && used >= atLeast && b.Part.IsQuota() {
		return b
	}
	total := max(used, atLeast)
	return b.ConvertedTo(p.withCount(total), t).Charge(total-used, t)
}

// withCount returns the quota p with at least the given count.
func (p *Part) withCount(count int64) *Part {
	if count <= p.Spec.Count {
		return p
	}
	spec := p.Spec
	spec.Count, spec.Burst = count, count
	rule, _ := NewRule([]Part{{ID: p.ID, Spec: spec}}, 0) // can't fail: a quota is valid with any count
	return &rule.Parts[0]
}

// CurrentPeriod returns the period that the bucket is in, and the tokens that count in that period, without
// those that carry over to the next one. p must be a quota.
//
// A bucket under another algorithm has no period, so it counts as unused in the current period of p. If its
// tokens counted now, they could count again in the next period, for as long as no request converts the bucket.
func (b Bucket) CurrentPeriod(p *Part, t Time) (_ Period, used int64) {
	if b.IsFull(t.Now) || !b.Part.IsQuota() {
		b = Bucket{Part: p}
	}
	window := b.Part.Algorithm.(*fixedWindow)
	used, end := window.current(b.State, t)
	// A former owner with a slightly different clock may have opened the window, so the window's end
	// may lie just beyond a boundary of the calendar. Its middle certainly lies in the right period.
	middle := time.Unix(0, t.Wall+end-t.Now-window.Per/2)
	return b.Part.PeriodAt(middle), min(used, window.Count)
}
