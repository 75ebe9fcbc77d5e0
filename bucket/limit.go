package bucket

import (
	"math"
	"time"

	"github.com/shoal-dev/shoal/internal/limit"
)

// Algorithm says how a limit counts. The zero value is TokenBucket.
type Algorithm uint8

// The algorithms.
const (
	// TokenBucket holds up to Burst tokens. It refills at a steady rate of Count tokens every Per.
	// In every interval of length t at most Burst + t·Count/Per tokens pass.
	TokenBucket Algorithm = iota
	// LeakyBucket is a queue for up to Burst tokens. It drains at a steady rate of Count tokens
	// every Per. If the queue has room, a request is allowed, and Decision.Delay says how long the
	// request waits for its turn.
	LeakyBucket
	// FixedWindow allows Count tokens in a window of length Per. The first request of a key
	// begins the window, unless Aligned or Calendar is set. Around the end of a window up to
	// twice Count can pass within Per.
	FixedWindow
	// SlidingWindow estimates the usage in the last Per from two windows. It counts the current window,
	// and the share of the previous window that lies within the last Per. At most Count tokens pass in
	// each window. With even traffic, about Count pass in every interval of length Per, but if a burst
	// comes late in a window, up to twice as many. Count is at most 4294967295.
	SlidingWindow
	// SlidingLog remembers the time of each token. So at most Count tokens pass in every interval
	// of length Per. Count is at most 1024, and each token takes 9 bytes of memory for the time
	// Per. A SlidingLog never has a debt: a charge without room in the log is forgotten.
	SlidingLog
	// Concurrent allows Count requests to run at the same time. A Concurrent limit must be the only
	// limit in its rule.
	Concurrent
)

var algorithms = enum[Algorithm]{"algorithm", []string{
	TokenBucket: "token", LeakyBucket: "leaky", FixedWindow: "fixed", SlidingWindow: "sliding", SlidingLog: "log", Concurrent: "concurrent",
}}

// String returns the algorithm's keyword in the rule syntax.
func (a Algorithm) String() string { return algorithms.string(a) }

// isBucket reports whether a limit with the algorithm can have a Burst.
func (a Algorithm) isBucket() bool { return a == TokenBucket || a == LeakyBucket }

// Units for Limit.Per, besides the units of package time. A year is 12 * Month, as in
// Flask-Limiter. If Calendar is set, a unit has the length of the calendar's day, week or month.
const (
	Day   = 24 * time.Hour
	Week  = 7 * Day
	Month = 30 * Day
)

const year = 12 * Month

// Limit is "at most Count tokens per Per". NewRule validates a Limit.
type Limit struct {
	// Name appears in HTTP headers, and must be unique within its rule. At most 64 bytes of printable
	// ASCII. If it is empty, headers and [Limit.String] show the text of the limit, such as "10 per 1
	// minute". A Name also lets keys keep their usage when the limit changes; see [Rule].
	Name string
	// Count is the number of tokens for each Per. 0 denies every request. The Count of a Concurrent
	// limit is the number of requests that may run at the same time. Then all other fields but Name
	// and Algorithm have no meaning, and must be unset.
	Count int64
	// Per is the period, which must be positive. The longest window lasts 73 years.
	Per time.Duration
	// Burst is the capacity of a TokenBucket or LeakyBucket in tokens. After a pause, a key can
	// take Burst tokens at once. An empty bucket must become full within 146 years.
	// Default: Count.
	Burst int64
	// Algorithm says how the limit counts. Default: TokenBucket.
	Algorithm Algorithm
	// Aligned makes the windows of a FixedWindow or SlidingWindow begin at multiples of Per since
	// 1970 UTC, like the hours of a clock.
	Aligned bool
	// Calendar makes the windows of a FixedWindow follow the calendar. Per is Day, Week (from
	// Monday), Month or 12 * Month.
	Calendar bool
	// FirstDay is the day on which a billing period begins, 1 to 31, if Calendar is set and Per is
	// Month. In a month without that day, the period begins on the month's last day. Default: 1.
	FirstDay int
	// Zone is the time zone of the Calendar: an IANA name, such as "Europe/Berlin". All replicas
	// need the same time zone database. Default: UTC.
	Zone string
}

// Capacity returns the largest number of tokens that one request can take: Burst or Count.
func (l Limit) Capacity() int64 {
	if l.Burst == 0 || l.Count == 0 {
		return l.Count
	}
	return l.Burst
}

// spec converts the limit to a limit.Spec, which has no name.
func (l Limit) spec() limit.Spec {
	zone := l.Zone
	if zone == "UTC" && l.Calendar {
		zone = ""
	}
	return limit.Spec{
		Kind:     limit.Kind(l.Algorithm), // both enums use the same values
		Aligned:  l.Aligned,
		Calendar: l.Calendar,
		FirstDay: uint8(min(uint(l.FirstDay), math.MaxUint8)), // package limit rejects days above 31
		Count:    l.Count,
		Per:      int64(l.Per),
		Burst:    l.Capacity(),
		Zone:     zone,
	}
}
