package loadtest

import (
	"fmt"
	"math/bits"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// Bound allows Burst requests at once, and Count more in each Per.
type Bound struct {
	Count int64
	Per   time.Duration
	Burst int64
}

// BoundOf returns the lowest Bound that a limit never exceeds. Around the end of a window twice the
// Count can pass. BoundOf returns an error if the limit is not a rate limit, or if its windows have
// different lengths.
func BoundOf(l bucket.Limit) (Bound, error) {
	b := Bound{l.Count, l.Per, l.Capacity()}
	switch {
	case l.Algorithm == bucket.Concurrent:
		return Bound{}, fmt.Errorf("%v limits the number of running requests, and only rates can be checked", l)
	case l.Calendar:
		return Bound{}, fmt.Errorf("%v has windows of different lengths; use a limit without calendar", l)
	case l.Algorithm == bucket.FixedWindow, l.Algorithm == bucket.SlidingWindow:
		b.Burst = 2 * l.Count
	}
	return b, nil
}

// Checker checks the admissions of some keys. A limit is exceeded if more than burst + rate · t
// requests were admitted in some interval of length t. The checker covers every interval, and takes
// constant time and memory for each admission. It is safe for concurrent use.
//
// A request was admitted at an unknown time between the request and the answer. An interval counts
// only the requests that began and were answered within the interval. So the checker never
// reports an error that didn't happen. It can miss as many requests as the limit allows in the
// time that an answer takes.
type Checker struct {
	bounds []Bound

	mu        sync.Mutex
	intervals [][]interval // indexed by key, then by bound
	over      []int64      // requests over a limit, indexed by key
	total     int64
}

// NewChecker returns a Checker for the keys from 0 to keys-1, each with all bounds.
func NewChecker(bounds []Bound, keys int) *Checker {
	c := &Checker{bounds: bounds, intervals: make([][]interval, keys), over: make([]int64, keys)}
	for i := range c.intervals {
		c.intervals[i] = make([]interval, len(bounds))
	}
	return c
}

// Admit records an admitted request of a key, with the times of the request and of the answer in
// nanoseconds. Admit returns true if the request is over a limit.
func (c *Checker) Admit(key int, asked, answered int64) (over bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, b := range c.bounds {
		if c.intervals[key][i].admit(b, asked, answered) {
			over = true
		}
	}
	if over {
		c.over[key]++
		c.total++
	}
	return over
}

// Over returns the number of requests over a limit, for all keys.
func (c *Checker) Over() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.total
}

// OverOf returns the number of requests over a limit for one key.
func (c *Checker) OverOf(key int) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.over[key]
}

// interval tracks the time interval whose admissions come closest to exceeding a bound. It begins
// with an admission. The algorithm is the generic cell rate algorithm (ITU-T I.371 Annex A).
type interval struct {
	begin    int64 // when the first request was sent
	admitted int64 // requests since begin
	end      int64 // when the last request was answered
}

// admit adds a request. A request over the bound is left out, so each counts only once.
func (i *interval) admit(b Bound, asked, answered int64) (over bool) {
	next := *i
	next.end = max(i.end, answered)
	switch {
	case i.admitted == 0 || asked > i.begin && b.allows(asked-i.begin, i.admitted):
		next.begin, next.admitted = asked, 1
	case asked >= i.begin:
		next.admitted++
	case !b.allows(i.begin-asked, 1): // starting earlier adds an admission, but less than one token
		next.begin = asked
		next.admitted++
	}
	if excess := next.admitted - b.Burst; excess > 0 && !b.allows(next.end-next.begin, excess) {
		i.end = next.end
		return true
	}
	*i = next
	return false
}

// allows reports whether the rate of the bound gives n tokens within the time t.
func (b Bound) allows(t, n int64) bool {
	haveHigh, haveLow := bits.Mul64(uint64(t), uint64(b.Count))
	wantHigh, wantLow := bits.Mul64(uint64(n), uint64(b.Per))
	return haveHigh > wantHigh || haveHigh == wantHigh && haveLow >= wantLow
}
