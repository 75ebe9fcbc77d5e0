package stats

import (
	"slices"
	"sync/atomic"
)

// Histogram counts values, for example latencies in nanoseconds, in ranges. All methods
// are safe for concurrent use.
type Histogram struct {
	bounds []int64
	counts []atomic.Int64
	sum    atomic.Int64
}

// NewHistogram returns an empty histogram. The bounds are the upper ends of the ranges,
// inclusive and ascending. One more range counts the values above the last bound.
func NewHistogram(bounds ...int64) *Histogram {
	return &Histogram{bounds: bounds, counts: make([]atomic.Int64, len(bounds)+1)}
}

// Add counts a value.
func (h *Histogram) Add(value int64) {
	i, _ := slices.BinarySearch(h.bounds, value)
	h.counts[i].Add(1)
	h.sum.Add(value)
}

// Read returns the bounds, the number of values in each range, and the sum of all values.
func (h *Histogram) Read() (bounds, counts []int64, sum int64) {
	for i := range h.counts {
		counts = append(counts, h.counts[i].Load())
	}
	return slices.Clone(h.bounds), counts, h.sum.Load()
}
