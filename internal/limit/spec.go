package limit

import (
	"math"
	"math/bits"
)

const (
	// maxRefillNanos is the longest time in which an empty bucket becomes full: 146 years, in
	// nanoseconds. The store's clock stays below the same number.
	maxRefillNanos = 1 << 62
	// maxLogLen is the largest Count of a SlidingLog.
	maxLogLen = 1024
)

// isValid reports whether the algorithm supports the parameters. For a calendar limit, newCalendar
// checks Per and Zone.
func (s Spec) isValid() bool {
	if s.Count < 0 || s.Burst < 0 || (s.Count == 0) != (s.Burst == 0) {
		return false
	}
	needsCalendar := s.Zone != "" || s.FirstDay != 0
	if needsCalendar && !s.Calendar {
		return false
	}
	isWindow := s.Per > 0 && s.Per <= maxRefillNanos/2 && s.Burst >= s.Count
	switch s.Kind {
	case TokenBucket, LeakyBucket:
		return s.Per > 0 && s.isRefillTimeInRange() && !s.Aligned && !s.Calendar
	case FixedWindow:
		return isWindow && !(s.Aligned && s.Calendar)
	case SlidingWindow:
		return isWindow && !s.Calendar && s.Count <= math.MaxUint32
	case SlidingLog:
		return isWindow && !s.Calendar && !s.Aligned && s.Burst == s.Count && s.Count <= maxLogLen
	case Concurrent:
		return s == Spec{Kind: Concurrent, Count: s.Count, Burst: s.Count}
	}
	return false
}

// FollowsWallClock reports whether windows begin and end at fixed times of the wall clock.
func (s Spec) FollowsWallClock() bool { return s.Aligned || s.Calendar }

// isRefillTimeInRange reports whether Burst·Per/Count ≤ maxRefillNanos.
func (s Spec) isRefillTimeInRange() bool {
	hi, lo := bits.Mul64(uint64(s.Burst), uint64(s.Per))
	maxHi, maxLo := bits.Mul64(uint64(s.Count), maxRefillNanos)
	return hi < maxHi || hi == maxHi && lo <= maxLo
}

// share returns the limit of one replica: 1/replicas of the rate and of the burst, but at least one
// token. For a token or leaky bucket it multiplies Per, which is exact. For a window, or if Per
// would become too long, it divides Count and rounds down.
func (s Spec) share(replicas int64) Spec {
	if s.Count == 0 {
		return s
	}
	s.Burst = max(1, s.Burst/replicas)
	if (s.Kind == TokenBucket || s.Kind == LeakyBucket) && s.Per <= maxRefillNanos/replicas {
		s.Per *= replicas
		return s
	}
	s.Count = max(1, s.Count/replicas)
	s.Burst = min(s.Burst, s.Count)
	return s
}

// saturatingAdd returns a + b, or the largest int64 if the sum is larger.
func saturatingAdd(a, b int64) int64 {
	if b > 0 && a > math.MaxInt64-b {
		return math.MaxInt64
	}
	return a + b
}

// mulDivCeil returns a·b/c, rounded up. a or b is at most c.
func mulDivCeil(a, b, c int64) int64 {
	hi, lo := bits.Mul64(uint64(a), uint64(b))
	quotient, rest := bits.Div64(hi, lo, uint64(c))
	if rest > 0 {
		quotient++
	}
	return int64(quotient)
}
