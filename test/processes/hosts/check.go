package hosts

import (
	"cmp"
	"slices"
	"time"
)

const (
	timeout = 50 * time.Millisecond // the default of cluster.Config.RequestTimeout
	// allowance is for waits that are too short for the journal.
	allowance = 100 * time.Millisecond

	// replication is the age of the oldest change that the standby may lack, and way is the time for a
	// message.
	replication = 100 * time.Millisecond
	way         = 25 * time.Millisecond

	// reportTime is the longest time until a report arrives at an owner that can be reached.
	reportTime = time.Second

	// travel is the longest time for which a bucket may be on its way between owners. In a rolling
	// restart of five replicas a bucket moves up to ten times.
	travel = 200 * time.Millisecond

	// maxWithout is the largest part of all requests that are allowed without the owner although all
	// replicas are healthy. Requests that are excused by stalls come on top.
	maxWithout = 0.01

	replicas = 5
)

// guarantee says what a fault may cost; see the table in docs/guarantees.md.
type guarantee uint8

const (
	exact   guarantee = iota // no token too many or too few, and the owner decides
	crashed                  // the latest changes of the owner may be lost
	parted                   // the owner is silent, or there are two owners
)

// over returns how many tokens of one key may be allowed beyond its limit. fault is the time from the
// fault until all replicas have settled.
func (g guarantee) over(requests []request, l limit, fault span) int64 {
	shares := int64(len(where(requests, func(r request) bool { return r.degraded && r.outcome == allowed })))
	switch g {
	case crashed:
		return int64(len(where(requests, func(r request) bool {
			return r.outcome == allowed && r.end >= fault.from-int64(replication+way) && r.at <= fault.from+int64(way)
		})))
	case parted:
		// Both sides allow the whole limit. Until each side knows its members, local shares come on
		// top: at most the limit once more, or 1 token for each replica.
		whole := l.within(time.Duration(fault.to - fault.from))
		return whole + min(shares, whole+replicas)
	}
	return shares // charged afterwards; for exact see maxWithout
}

// maxDoubtful is the largest number of tokens of one key that may be missing, see doubtful.
const maxDoubtful = 10

// doubtful returns how many tokens of one key may be missing. If the owner changes while a request
// waits, the request can be charged twice. Such a request is decided without the owner.
func doubtful(requests []request) int64 {
	return min(maxDoubtful, int64(len(where(requests, func(r request) bool { return r.degraded }))))
}

// charges returns the requests for one key that may have been charged. The end of each is the latest
// time of the charge: requests without the owner are charged by a report. Reports leave a consumption
// of at most 4 bursts. A request that was under way at a crash may be charged twice.
func (g guarantee) charges(requests []request, l limit, fault span) []request {
	var all []request
	owed := int64(0)
	for _, r := range slices.SortedFunc(slices.Values(requests), func(a, b request) int { return cmp.Compare(a.at, b.at) }) {
		switch {
		case r.outcome == denied && !r.degraded:
			continue
		case g == crashed && r.at <= fault.from && r.end >= fault.from:
			all = append(all, r)
		case r.degraded && r.end >= fault.from && r.end < fault.to:
			if owed++; owed > 4*l.burst {
				continue
			}
			r.end = fault.to + int64(reportTime)
		case r.degraded:
			r.end += int64(reportTime)
		}
		all = append(all, r)
	}
	return all
}

// excess is an interval in which too many requests for one key were allowed: by more tokens than
// burst + rate·t.
type excess struct {
	span
	by int64
}

// findExcess returns the largest excess of one key in any interval. A request counts only if it began
// and ended in the interval, so every order of the decisions gives at least this excess. It is
// enough to check the intervals from the beginning of an allowed request to the end of another.
func findExcess(requests []request, l limit) excess {
	ends := where(requests, func(c request) bool { return c.outcome == allowed })
	slices.SortFunc(ends, func(a, b request) int { return cmp.Compare(a.end, b.end) })
	most := int64(0) // in units of 1/per tokens
	var worst excess
	for _, first := range ends {
		passed := int64(0)
		for _, c := range ends {
			if c.at < first.at {
				continue
			}
			passed++
			if over := (passed-l.burst)*int64(l.per) - (c.end-first.at)*l.count; over > most {
				most, worst.span = over, span{first.at, c.end}
			}
		}
	}
	worst.by = ceil(most, int64(l.per))
	return worst
}

// findShortage returns the largest number of tokens that were missing when a request for one key was
// denied, and the request. A lost token counts once, however many requests are denied. charged has
// the requests that may have been charged.
//
// A denial is right if there is a time s before, and burst + rate·(time since s) tokens were used
// since then. travel is the time for which a bucket may have been on its way between owners, without
// a refill.
func findShortage(requests, charged []request, l limit, travel time.Duration) (most int64, worst request) {
	slices.SortFunc(charged, func(a, b request) int { return cmp.Compare(b.end, a.end) }) // the latest first
	for _, r := range requests {
		if r.outcome == denied && !r.degraded {
			if n := missing(r, charged, l, travel); n > most {
				most, worst = n, r
			}
		}
	}
	return most, worst
}

// missing returns the shortage that one denial shows. The time s is the end of a charged request, or
// the beginning, when the bucket was full.
func missing(c request, charged []request, l limit, travel time.Duration) int64 {
	per := int64(l.per)
	used := int64(1) // by the denied request
	least := l.burst*per - used*per
	for _, other := range charged {
		if other.at > c.end {
			continue
		}
		used++
		least = min(least, (l.burst-used)*per+max(0, c.at-other.end-int64(travel))*l.count)
		if least < 0 {
			return 0
		}
	}
	return max(0, least/per+1) // one more than the bucket has
}

// lateness describes the requests that took too long.
type lateness struct {
	requests int
	worst    time.Duration // of all requests, without stalls
	slowest  request       // the request that took the worst time
}

// late counts the requests of one process that took longer than timeout + allowance. Time in which
// any process stood still doesn't count. allowance is for waits that are too short to be noticed.
func late(requests []request, stalls []span, timeout, allowance time.Duration) lateness {
	var l lateness
	for _, c := range requests {
		if c.outcome == open {
			continue
		}
		took := time.Duration(c.end - c.at)
		if took > min(timeout, l.worst) { // otherwise the request changes nothing
			took -= stalled(span{c.at, c.end}, stalls)
		}
		if took > l.worst {
			l.worst, l.slowest = took, c
		}
		if took > timeout+allowance {
			l.requests++
		}
	}
	return l
}

// excused counts the requests for one key that were allowed without the owner while other programs
// used the processors. A request counts if all processes together stood still for a quarter of the
// timeout, during the request or shortly before.
func excused(requests []request, stalls []span, timeout time.Duration) int64 {
	return int64(len(where(requests, func(c request) bool {
		return c.outcome == allowed && c.degraded && stalled(span{c.at - int64(timeout), c.end}, stalls) >= timeout/4
	})))
}

// stalled returns the time within s for which processes stood still, summed over all processes.
func stalled(s span, stalls []span) time.Duration {
	sum := int64(0)
	for _, o := range stalls {
		sum += max(0, min(s.to, o.to)-max(s.from, o.from))
	}
	return time.Duration(sum)
}

// where returns the requests that match.
func where(requests []request, matches func(request) bool) []request {
	return slices.DeleteFunc(slices.Clone(requests), func(c request) bool { return !matches(c) })
}

// byKey sorts the requests of all histories by key. The keys have the numbers from first to
// first+keys-1; other requests are left out.
func byKey(histories []history, first, keys int) [][]request {
	sorted := make([][]request, keys)
	for _, h := range histories {
		for _, r := range h.requests {
			if k := r.key - first; k >= 0 && k < keys {
				sorted[k] = append(sorted[k], r)
			}
		}
	}
	return sorted
}
