package limit

import (
	"math"
	"time"
)

// windows says where the windows of a limit begin and end.
type windows interface {
	// left returns the time until the end of the window that contains t.
	left(t Time) int64
	// length returns the length of n windows. The first window begins at wall, in nanoseconds
	// since 1970 UTC. For a negative n, the last window ends at wall, and the length is negative.
	length(wall, n int64) int64
}

// periodicWindows have the length Per. A window begins with its first request, unless Aligned
// is set.
type periodicWindows struct{ Spec }

func (w periodicWindows) left(t Time) int64 {
	if !w.Aligned {
		return w.Per
	}
	elapsed := t.Wall % w.Per
	if elapsed < 0 {
		elapsed += w.Per
	}
	return w.Per - elapsed
}

func (w periodicWindows) length(_, n int64) int64 { return n * w.Per }

// maxUsed returns the largest consumption that a window can have. The excess counts in the next
// windows for up to maxFill.
func (s Spec) maxUsed() int64 {
	windows := maxFill / s.Per
	if s.Count > math.MaxInt64/windows {
		return math.MaxInt64
	}
	return s.Count * windows
}

// isEarlierWindow reports whether some charges of a window may lie before another one, which has
// begun so much later. A hundredth of a window doesn't count: the first request under a monthly
// quota may well be reported after the second one has opened the window.
func (s Spec) isEarlierWindow(lead int64) bool { return lead > s.Per/100 }

// maxTransit bounds the time that a bucket is taken to have been on its way between replicas.
const maxTransit = int64(time.Second)

// windowsSince returns the number of windows that have begun since a charge. elapsed is the time
// since the last window began.
func (s Spec) windowsSince(r Receipt, elapsed int64) int64 {
	age := int64(r.Age)
	if r.HasMoved {
		// Only durations travel, so the window has become younger by the time on its way. The
		// charge that has opened it would seem to belong to the window before. The last charges of
		// that window gain by this too, so the time is short; see Bucket.MayIgnore.
		age -= min(maxTransit, s.Per/1000)
	}
	if age <= elapsed {
		return 0
	}
	return (age-elapsed-1)/s.Per + 1
}

// stillCounts returns the number of tokens of a charge that still count after some windows. Each
// window gives Count tokens back, the oldest first. If the bucket had a debt before the charge,
// the number can be larger, but a Receipt doesn't say by how much.
func (s Spec) stillCounts(tokens, windows int64) int64 {
	if windows > tokens/s.Count {
		return 0
	}
	return tokens - windows*s.Count
}
