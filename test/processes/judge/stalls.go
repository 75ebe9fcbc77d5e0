package judge

import (
	"cmp"
	"slices"
	"time"
)

const (
	// timeout is the default of cluster.Config.RequestTimeout.
	timeout = 250 * time.Millisecond
	// minStall is the least delay that can make an answer late. The standby is asked after half of
	// the timeout, and a process notices only a part of each stall.
	minStall = timeout / 4
	// recovery is the time after a stall until the others know that the process answers again.
	recovery = 2 * timeout
)

// starvation returns the times in which the stalls of all processes together can make an owner seem
// silent. They are sorted, and don't overlap.
func starvation(stalls []Span) []Span {
	var spans []Span
	for _, s := range stalls {
		if stalled(Span{s.From - timeout, s.To}, stalls) >= minStall {
			spans = append(spans, Span{s.From, s.To + recovery})
		}
	}
	return merge(spans)
}

// stalled returns the time within s for which processes were paused, summed over all processes.
func stalled(s Span, stalls []Span) (sum time.Duration) {
	for _, o := range stalls {
		sum += max(0, min(s.To, o.To)-max(s.From, o.From))
	}
	return sum
}

// merge sorts spans, and joins those that touch.
func merge(spans []Span) (merged []Span) {
	slices.SortFunc(spans, func(a, b Span) int { return cmp.Compare(a.From, b.From) })
	for _, s := range spans {
		if last := len(merged) - 1; last >= 0 && merged[last].touches(s) {
			merged[last].To = max(merged[last].To, s.To)
		} else {
			merged = append(merged, s)
		}
	}
	return merged
}
